name: Nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    env:
      # e2e/tests/kind/sig-network.txt has the results for this minor version.
      KIND_NODE_IMAGE: kindest/node:v1.35.0
    steps:
      - uses: actions/checkout@v4
        # cargo install --git cannot fetch from a shallow clone.
        with: {fetch-depth: 0}
      # The tests of `make conformance`, of the same version as the nodes.
      - run: |
          version=${KIND_NODE_IMAGE#*:}
          curl -fsSL "https://dl.k8s.io/$version/kubernetes-test-linux-amd64.tar.gz" | sudo tar -xz -C /usr/local/bin --strip-components=3 kubernetes/test/bin/e2e.test kubernetes/test/bin/ginkgo
          sudo modprobe sctp
      - run: make nightly
