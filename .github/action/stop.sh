#!/usr/bin/env bash
# The action's last step: exports the logs of a failed job, and deletes the cluster that start.sh created.
set -euo pipefail
export INPUT_CLUSTER_NAME=${INPUT_CLUSTER_NAME:-chart-testing}  # an empty expression replaces the default
[ -n "${STATE_kind:-}" ] || exit 0
if [ "${INPUT_JOB_STATUS:-}" = failure ] && [ -n "${STATE_created:-}" ]; then
    bash "$(dirname "$0")/logs.sh" "$STATE_kind" || true
fi
"$STATE_kind" delete cluster --name="$INPUT_CLUSTER_NAME" --kubeconfig="${STATE_kubeconfig:-}" || [ "${INPUT_IGNORE_FAILED_CLEAN:-}" = true ]
