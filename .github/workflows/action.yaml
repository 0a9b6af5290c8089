# Runs the action in this repository's root, as a project that uses it would.
name: action
on: [push, pull_request]
permissions:
  contents: read
jobs:
  cluster:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: ./
        with:
          cluster_name: action
          cloud_provider: true
      - run: kind get clusters | grep -x action
      - run: hardway --name kind-action smoke
