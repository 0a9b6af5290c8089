#!/usr/bin/env bash
# The action's first step: installs this checkout into the runner's tool cache, and creates a cluster.
set -euo pipefail
source=$(cd "$(dirname "$0")/../.." && pwd)
as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo "--preserve-env=KUBECONFIG,http_proxy,https_proxy,no_proxy,HTTP_PROXY,HTTPS_PROXY,NO_PROXY")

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
    "$folder/bin/pip" install --quiet --disable-pip-version-check "$source"
fi
"${as_root[@]}" "$folder/bin/hardway" install-packages
if [ ! -e "$folder/complete" ]; then
    touch "$folder/complete"
    cache saveCache
fi

# The environment's own folder would also replace the job's Python.
mkdir -p "$folder/path"
for program in hardway hardway-kind kubectl; do
    [ ! -e "$folder/bin/$program" ] || ln -sf "../bin/$program" "$folder/path/$program"
done
echo "$folder/path" >> "$GITHUB_PATH"
[ "${INPUT_INSTALL_ONLY:-}" != true ] || exit 0

if [ -n "${INPUT_KUBECONFIG:-}" ]; then
    KUBECONFIG=$(realpath --canonicalize-missing -- "$INPUT_KUBECONFIG")
    export KUBECONFIG
    echo "KUBECONFIG=$KUBECONFIG" >> "$GITHUB_ENV"
fi
kind=("${as_root[@]}" "$folder/bin/hardway-kind")
# The last step deletes the cluster, so it must not be one that another job has created.
existing=$("${kind[@]}" --quiet get clusters)
if grep -qxF -- "$INPUT_CLUSTER_NAME" <<< "$existing"; then
    echo "ERROR: the runner already has a cluster with the name $INPUT_CLUSTER_NAME; set cluster_name" >&2
    exit 1
fi
printf 'programs=%s\nkubeconfig=%s\n' "$folder/bin" "${KUBECONFIG:-}" >> "$GITHUB_STATE"
"${kind[@]}" create cluster --retain --name="$INPUT_CLUSTER_NAME" --config="${INPUT_CONFIG:-}" --image="${INPUT_NODE_IMAGE:-}"
