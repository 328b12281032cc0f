name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # vulnerabilities are also found in code that has not changed

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # .ci/run needs root on Debian. The tests kill processes, which an init must reap, and mount
    # small file systems to fill them.
    container:
      image: golang:1.27-bookworm
      options: --init --shm-size 1g --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the linters check the changes since the first release
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/toolchains
      - run: .ci/run

  list-shards:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - id: list
        run: echo "names=$(make -s slow-shards | cut -d ' ' -f 1 | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  shard:
    needs: list-shards
    runs-on: ubuntu-24.04
    timeout-minutes: 90 # with empty caches
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.list-shards.outputs.names) }}
    # Some shards create namespaces and containers of their own.
    container:
      image: golang:1.27-bookworm
      options: --init --shm-size 1g --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/toolchains
      - run: make install-test-tools EXTRA=release
      - if: matrix.name == 'rust'
        uses: dtolnay/rust-toolchain@stable
      - run: make slow SHARD="$SHARD"
        env:
          SHARD: ${{ matrix.name }}

  # This needs Go's online database, so it is no part of .ci/run.
  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        module: [".", connectors/iceberg, deploy/operator]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 -tags grpcnotrace ./...
        working-directory: ${{ matrix.module }}
