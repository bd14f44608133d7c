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
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0
      - run: rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt && rustup default 1.100
      - uses: mamba-org/setup-micromamba@v3
      # The tests create user namespaces.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Build the last release
        if: matrix.suite == 'released'
        shell: bash
        # It is the first one with a commit in the table of releases.
        run: |
          commit=$(awk -F '|' '{ gsub(/[^0-9a-z]/, "", $3) } $3 ~ /^[0-9a-f]+$/ { print $3; exit }' docs/internals/releases.md)
          git archive --prefix=release/ "$commit" | tar -x -C "$RUNNER_TEMP"
          cd "$RUNNER_TEMP/release"
          cargo build --locked --package muster --package muster-agent
          echo "MUSTER_RELEASED=$PWD/target/debug" >>"$GITHUB_ENV"
      - run: sudo --preserve-env=MUSTER_RELEASED env "PATH=$PATH" "HOME=$HOME" .ci/run ${{ matrix.suite }}
