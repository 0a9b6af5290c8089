#!/usr/bin/env bash
# The action's first step: installs this checkout into the runner's tool cache, and creates a cluster.
set -euo pipefail
export INPUT_CLUSTER_NAME=${INPUT_CLUSTER_NAME:-chart-testing}  # an empty expression replaces the default
source=$(cd "$(dirname "$0")/../.." && pwd)

# keep NAME VALUE: sets a variable for this step and the later ones.
keep() {
    export "$1=$2"
    echo "$1=$2" >> "$GITHUB_ENV"
}

# As with Docker, the nodes run as root, also those of a cluster that a later step creates.
keep HARDWAY_USE_SUDO "${HARDWAY_USE_SUDO:-true}"
[ "${INPUT_CLOUD_PROVIDER:-}" != true ] || keep HARDWAY_KIND_CLOUD_PROVIDER true

# A hosted runner has this version in its tool cache, even if it is not on the PATH.
version=$(< "$source/.python-version")
if ! python=$(PATH=$PATH$(printf ':%s' "$RUNNER_TOOL_CACHE/Python/$version".*/*/bin) command -v "python$version"); then
    echo "ERROR: Hardway needs Python $version; install it with actions/setup-python before this step" >&2
    exit 1
fi

# The runner downloads an action without its history, so the content identifies the version.
digest=$(cd "$source" && { "$python" -c 'import sys; print(sys.version, sys.base_prefix)'; uname -m; cat /etc/os-release; find . -name '.?*' -prune -o -name __pycache__ -prune -o -type f -print0 | sort -z | xargs -0 sha256sum; } | sha256sum)
folder=$RUNNER_TOOL_CACHE/hardway/${digest:0:16}
cache() {
    bash "$source/.github/action/cache.sh" "$1" "$folder" || echo "::warning::Hardway's cache is not available."
}

[ -e "$folder/complete" ] || cache restoreCache
if [ ! -e "$folder/complete" ]; then
    "$python" -m venv --clear "$folder"
    pip=("$folder/bin/pip" install --quiet --disable-pip-version-check --no-deps)
    "${pip[@]}" --require-hashes --requirement "$source/requirements.lock"
    "${pip[@]}" --no-build-isolation "$source"
fi
"$folder/bin/hardway" install-packages
if [ ! -e "$folder/complete" ]; then
    touch "$folder/complete"
    cache saveCache
fi

# The environment's own folder would also replace the job's Python.
mkdir -p "$folder/path"
for program in hardway hardway-kind kubectl; do
    [ ! -e "$folder/bin/$program" ] || ln -sf "../bin/$program" "$folder/path/$program"
done
ln -sf ../bin/hardway-kind "$folder/path/kind"  # a hosted runner also has the real one
echo "$folder/path" >> "$GITHUB_PATH"
[ "${INPUT_INSTALL_ONLY:-}" != true ] || exit 0

[ -z "${INPUT_KUBECONFIG:-}" ] || keep KUBECONFIG "$(realpath --canonicalize-missing -- "$INPUT_KUBECONFIG")"
if [ "${INPUT_REGISTRY:-}" = true ]; then
    export HARDWAY_KIND_REGISTRY_PORT=${INPUT_REGISTRY_PORT:-5000}
    echo "LOCAL_REGISTRY=localhost:$HARDWAY_KIND_REGISTRY_PORT" >> "$GITHUB_OUTPUT"
fi
kind=$folder/bin/hardway-kind
# The last step deletes the cluster, so it must not be one that another job has created.
existing=$("$kind" --quiet get clusters)
if grep -qxF -- "$INPUT_CLUSTER_NAME" <<< "$existing"; then
    echo "ERROR: the runner already has a cluster with the name $INPUT_CLUSTER_NAME; set cluster_name" >&2
    exit 1
fi
printf 'kind=%s\nkubeconfig=%s\n' "$kind" "${INPUT_KUBECONFIG:+$KUBECONFIG}" >> "$GITHUB_STATE"
if ! "$kind" create cluster --retain --name="$INPUT_CLUSTER_NAME" --config="${INPUT_CONFIG:-}" --image="${INPUT_NODE_IMAGE:-}"; then
    # The last step runs after all others, which would be too late for a step that uploads the logs.
    [ -z "$("$kind" --quiet get nodes --name="$INPUT_CLUSTER_NAME")" ] || bash "$source/.github/action/logs.sh" "$kind"
    exit 1
fi
echo created=true >> "$GITHUB_STATE"
