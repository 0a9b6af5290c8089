# Runs one command as root in Debian 12, the system of the test suite (docs/install.md).
name: run
on:
  workflow_call:
    inputs:
      command: {type: string, required: true}
      packages: {type: string, default: ""}
      minutes: {type: number, default: 45}
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: python:3.14-slim-bookworm
      # Runners have cgroup v2. In a namespace of its own, the top group has the job's processes, and then
      # the kernel allows no limits below it. `up` repairs that, but the tests of the runtime start no cluster.
      options: --privileged --init --cgroupns=host
      # Test clusters keep their state in the first two, and an overlay cannot hold the layers of another.
      volumes: [/tmp, /var/tmp, "/lib/modules:/lib/modules:ro"]
    steps:
      - name: Add what an installed Debian has
        env:
          PACKAGES: ca-certificates git kmod make openssl procps python3 sudo systemd ${{ inputs.packages }}
        run: apt-get update && echo "$PACKAGES" | xargs apt-get install --yes --no-install-recommends
      # The container shares the runner's kernel, and Ubuntu denies user namespaces to ordinary users.
      - run: sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # tests run the released commits
          persist-credentials: false
      # The folder belongs to the runner's user. Tests clone it, and git then checks the owner of .git too.
      - run: for folder in "$PWD" "$PWD/.git"; do git config --system --add safe.directory "$folder"; done
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
        run: bash -c "$COMMAND"
