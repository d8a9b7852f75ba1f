name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    strategy:
      # A failure in one shard must not hide the results of the others.
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The tests need Debian's packages, and root's rights for network namespaces, cgroups and containers.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    env:
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier commits.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: cargo xtask test --long --shard ${{ matrix.shard }}/${{ strategy.job-total }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: results-${{ matrix.shard }}
          path: target/test-results
          overwrite: true
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ matrix.shard }}
          path: target/test-logs/*.log
          overwrite: true

  report:
    needs: long
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: results-*
          path: target/test-results
          merge-multiple: true
      - run: |
          git config --global --add safe.directory "$PWD"
          cargo xtask test --long --report

  plans:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: cargo xtask plans --minutes 120

  # A new advisory can fail a commit that has not changed, so this check is not part of CI.
  advisories:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - name: Install the cargo-deny that CI pins
        run: cargo install cargo-deny --locked --debug --version "$(grep -oP 'CARGO_DENY=\K\S+' .ci/run)"
      - run: cargo deny --locked check advisories
