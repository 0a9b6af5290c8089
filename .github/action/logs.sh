#!/usr/bin/env bash
# logs.sh PROGRAM: exports the cluster's logs with that hardway-kind, and prints the diagnosis.
set -euo pipefail
logs=$("$1" export logs --name="$INPUT_CLUSTER_NAME" -- "${INPUT_LOGS:-hardway-logs}")
# The diagnosis quotes the logs of pods, which the runner must not take for its own commands.
token=$(head -c 16 /dev/urandom | sha256sum | cut -c 1-32)
echo "::stop-commands::$token"
(cd -- "$logs" && find . -path './why/*.txt' -exec cat {} + && cat status.txt) || true
printf '\n::%s::\n' "$token"
echo "The cluster's logs are in $logs."
