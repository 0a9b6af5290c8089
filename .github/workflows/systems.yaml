# Follows docs/install.md on systems other than that of the test suite.
name: systems
on:
  schedule:
    - cron: "47 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  ubuntu:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    defaults:
      run: {working-directory: My Projects/größe}
    steps:
      - uses: actions/checkout@v5
        with: {path: My Projects/größe, persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: My Projects/größe/.python-version}
      - run: sudo make up PYTHON="$(command -v python3)"
      - run: make smoke
      - run: make down
  fedora:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: fedora:latest
      options: --privileged --init
      volumes: [/state, "/lib/modules:/lib/modules:ro"]
    env:
      HARDWAY_STATE: /state/lab
    steps:
      - name: Add what an installed Fedora has
        run: dnf install --assumeyes findutils git kmod procps-ng util-linux
      - run: >-
          dnf install --assumeyes make python3.14 iproute nftables iptables-nft conntrack-tools haproxy busybox slirp4netns
          containerd runc crun containernetworking-plugins etcd kubernetes-client
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: make up
      - run: make smoke
      - run: make down
  macos:
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - run: make environment
      - run: .venv/bin/pip install pytest pytest-timeout
      - name: The test API and the simulation
        run: .venv/bin/pytest --noconftest --config-file=/dev/null --rootdir=. tests/hardway/test_posix.py
