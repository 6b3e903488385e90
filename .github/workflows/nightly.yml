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
    steps:
      - uses: actions/checkout@v4
        # cargo install --git cannot fetch from a shallow clone.
        with: {fetch-depth: 0}
      # The tests of `make conformance`, of the Kubernetes version that kind installs.
      - run: |
          version=$(kubectl version --client -o json | jq -r .clientVersion.gitVersion)
          curl -fsSL "https://dl.k8s.io/$version/kubernetes-test-linux-amd64.tar.gz" | sudo tar -xz -C /usr/local/bin --strip-components=3 kubernetes/test/bin/e2e.test
          sudo modprobe sctp
      - run: make nightly
