name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # Debian 12 sets the oldest glibc that the packages need.
    container: rust:1.100-bookworm
    strategy:
      matrix:
        target: [host, armv7, aarch64]
        include:
          - target: armv7
            triple: armv7-unknown-linux-musleabihf
          - target: aarch64
            triple: aarch64-unknown-linux-musl
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag is the workspace version
        run: grep --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-pip
      - if: matrix.target == 'host'
        run: ./ops/package
      - if: matrix.target != 'host'
        run: rustup target add "$TRIPLE" && ./ops/package --for "$TRIPLE"
        env:
          TRIPLE: ${{ matrix.triple }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.target }}
          path: |
            target/packages/**/*.deb
            target/packages/**/*.tar.gz
          if-no-files-found: error

  publish:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: artifacts
      - name: Create a draft release with checksums
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          mkdir files
          find artifacts -type f -exec mv --target-directory files {} +
          cd files
          sha256sum muster* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*
