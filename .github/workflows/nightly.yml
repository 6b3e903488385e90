name: Nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # All steps together take longer than one job may.
  table:
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.read.outputs.steps }}
    steps:
      - uses: actions/checkout@v4
      - id: read
        run: echo "steps=$(grep -oP '^ +\(\K"[^"]+"' xtask/src/nightly/steps.rs | jq -cs .)" >>"$GITHUB_OUTPUT"
  nightly:
    needs: table
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.table.outputs.steps) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      # e2e/tests/kind/sig-network.txt has the results for this minor version.
      KIND_NODE_IMAGE: kindest/node:v1.35.0
    steps:
      - uses: actions/checkout@v4
        # cargo install --git cannot fetch from a shallow clone.
        with: {fetch-depth: 0}
      # The tests of `make conformance`, of the same version as the nodes.
      - if: startsWith(matrix.step, 'conformance')
        run: |
          version=${KIND_NODE_IMAGE#*:}
          curl -fsSL "https://dl.k8s.io/$version/kubernetes-test-linux-amd64.tar.gz" | sudo tar -xz -C /usr/local/bin --strip-components=3 kubernetes/test/bin/e2e.test kubernetes/test/bin/ginkgo
          sudo modprobe sctp
      - run: sudo modprobe br_netfilter
      - run: make nightly STEPS=${{ matrix.step }}
