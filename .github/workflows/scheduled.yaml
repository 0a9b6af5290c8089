# All tests without sampling, on five runners, the newest libraries, the guest, and ten public images.
name: scheduled
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  all:
    strategy:
      fail-fast: false
      matrix:
        tests:
          - tests/e2e
          - tests/hardway
          - tests/real
          - tests/released tests/bare tests/machines
          - --ignore=tests/e2e --ignore=tests/hardway --ignore=tests/real --ignore=tests/released --ignore=tests/bare --ignore=tests/machines
    uses: ./.github/workflows/run.yaml
    with:
      command: HARDWAY_LONG=1 make test-all ONLY="${{ matrix.tests }}"
      minutes: 360
  # Users of the package get these versions, and not those of the lock.
  newest-libraries:
    uses: ./.github/workflows/run.yaml
    with:
      command: >-
        make .venv/.test-packages
        && .venv/bin/pip install --upgrade --upgrade-strategy eager --editable . kopf
        && make --keep-going test test-ci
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
