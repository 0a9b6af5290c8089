# Each part of `make test-all` on a runner of its own, the newest libraries, the guest, and ten public images.
name: scheduled
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - id: list
        run: echo "parts=$(make parts | jq --raw-input --compact-output 'split(" ")')" >> "$GITHUB_OUTPUT"
  part:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    uses: ./.github/workflows/run.yaml
    with:
      command: make ${{ matrix.part }}
      minutes: 180
  # Users of the package get these versions, and not those of the lock.
  newest-libraries:
    uses: ./.github/workflows/run.yaml
    with:
      command: >-
        make .venv/.test-packages
        && .venv/bin/pip install --upgrade --upgrade-strategy eager --editable . kopf
        && make --keep-going test-quick test-core test-medium
      minutes: 90
  guest:
    uses: ./.github/workflows/run.yaml
    with:
      command: make test-guest
      packages: qemu-system-x86 mmdebstrap
      minutes: 180
  # The tests reach no registry. With root the runtime is containerd, and without it the embedded one.
  public-images:
    strategy:
      fail-fast: false
      matrix:
        up: [sudo make up PYTHON="$(command -v python3)", make up]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - run: sudo apt-get update && sudo apt-get install --yes make uidmap
      - run: sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
      - run: ${{ matrix.up }}
      - run: echo "$PWD/.venv/bin" >> "$GITHUB_PATH" && .venv/bin/hardway kubeconfig --merge
      - run: kubectl apply --filename tests/real/images/public.yaml
      - run: kubectl wait --filename tests/real/images/public.yaml --for condition=Ready --timeout 20m
      - if: failure()
        run: kubectl describe pods; kubectl logs --selector public --prefix --tail 30
      - run: make down
