name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [lint, test, test-all, clients, chaos]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: "1.27"
          cache-dependency-path: clients/go/**/go.sum
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version: "3.15"
      - run: .github/use-java
      # Pinned, because each new clippy adds lints.
      - name: Install Rust
        run: |
          rustup toolchain install 1.100.1 --profile minimal --component clippy,rustfmt
          rustup default 1.100.1
      # For the console, the chart and links. The runner has Chromium and conda, but no micromamba.
      - name: Install oauth2-proxy, Helm and lychee
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/tools" \
            --override-channels --channel conda-forge oauth2-proxy=7.15 kubernetes-helm=4.2 lychee=0.23
          echo "$RUNNER_TEMP/tools/bin" >>"$GITHUB_PATH"
      # Installs PostgreSQL 15, PgBouncer, promtool and psycopg with sudo; tests run unprivileged.
      - run: .ci/run ${{ matrix.part }}

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-audit
      - run: cargo audit
