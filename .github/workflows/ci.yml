name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
  # Advisories appear without any change here.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

jobs:
  tests:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The reference servers come from Debian. Some tests mount loop devices and make network namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      # An entry of this cache never changes, so each run saves a new one. New dependencies start from nothing, which drops old outputs.
      - uses: actions/cache/restore@v4
        id: cache
        with:
          path: |
            /var/cache/eagledb
            /usr/local/cargo/registry
          key: build-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: build-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-
      - run: .ci/run
        env:
          EAGLEDB_BUILD_CACHE: /var/cache/eagledb
      # Also after a failure, so that the fix compiles less.
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() }}
        with:
          path: |
            /var/cache/eagledb
            /usr/local/cargo/registry
          key: ${{ steps.cache.outputs.cache-primary-key }}

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/check-dependencies.sh advisories
