name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        suite: [model 30, drills, released]
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          fetch-depth: 0
      - run: rustup component add clippy rustfmt
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-pip
      - name: Build the last release
        if: matrix.suite == 'released'
        shell: bash
        # It is the first one with a commit in the table of releases.
        run: |
          commit=$(awk -F '|' '{ gsub(/[^0-9a-z]/, "", $3) } $3 ~ /^[0-9a-f]+$/ { print $3; exit }' docs/internals/releases.md)
          git -c safe.directory="$PWD" archive --prefix=release/ "$commit" | tar -x -C "$RUNNER_TEMP"
          cd "$RUNNER_TEMP/release"
          cargo build --locked --package muster --package muster-agent
          echo "MUSTER_RELEASED=$PWD/target/debug" >>"$GITHUB_ENV"
      - run: .ci/run ${{ matrix.suite }}
