name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  # Debian 12 has the oldest Python that we support.
  test:
    uses: ./.github/workflows/run.yaml
    with:
      command: .ci/run
  newest-python:
    uses: ./.github/workflows/run.yaml
    with:
      image: python:3.14-slim-bookworm
      command: PYTHON=/usr/local/bin/python3 .ci/run
  docs:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: make docs
      - uses: actions/upload-artifact@v6
        with: {name: site, path: build/site}
