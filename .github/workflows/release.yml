# A tag publishes images, the chart and the files of `make release` (docs/design/tooling.md).
name: Release
on:
  push:
    tags: ['v*']
permissions:
  contents: read
env:
  RELEASE_TAG: ${{ github.ref_name }}
  # As in manifests/base/kustomization.yaml.
  REGISTRY: ghcr.io/weft-net
  IMAGE_NAMES: weft openvswitch setup
jobs:
  check:
    uses: ./.github/workflows/ci.yml
  build:
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - run: make release
      - name: Try the package and the images
        run: |
          sudo apt-get install -y ./target/release-files/*.deb
          xtask/setup.sh fabric
          (cd / && sudo weft demo)
          docker run --rm weft:local --version
          docker run --rm weft-setup:local weft-cni --help
      - run: |
          mkdir -p out/files
          cp target/release-files/*.deb target/release-files/*.tar.gz out/files
      - uses: actions/upload-artifact@v4
        with: {name: '${{ matrix.arch }}', path: out, retention-days: 3}
  # Nothing is published until everything is built and checked.
  publish:
    needs: [check, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {path: out, merge-multiple: true}
      - run: xtask/setup.sh build -- cargo xtask release --combine --into out/files
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for arch in amd64 arm64; do
            docker load -i "out/files/weft-images-$RELEASE_TAG-linux-$arch.tar.gz"
            for image in $IMAGE_NAMES; do
              name=$REGISTRY/$image:$RELEASE_TAG
              grep -qF "image: $name" out/files/weft.yaml
              docker tag "$name" "$name-$arch"
              docker push "$name-$arch"
            done
          done
          for image in $IMAGE_NAMES; do
            name=$REGISTRY/$image:$RELEASE_TAG
            docker buildx imagetools create --tag "$name" "$name-amd64" "$name-arm64"
          done
          helm push out/files/weft-*.tgz "oci://$REGISTRY/charts"
          case $RELEASE_TAG in *-*) early=true ;; *) early=false ;; esac
          notes="[What you get, and what an upgrade needs]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$RELEASE_TAG/CHANGELOG.md)"
          gh release create "$RELEASE_TAG" --verify-tag --notes "$notes" --prerelease=$early out/files/*
