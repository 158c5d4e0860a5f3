#!/usr/bin/env bash
# Runs one of the phases of tests/run.sh that need no server.
#
# usage: tests/checks.sh format | scripts | dependencies | lints | docs | loom
#
# Each prints its inputs, as tests/src/inputs.rs describes. The exit code is 77 if a tool is missing.
set -euo pipefail
cd "$(dirname "$0")/.."
manifests=(Cargo.toml Cargo.lock .cargo tests/checks.sh)

inputs() {
  printf '[input] %s\n' "$@"
}

# Incremental state would take longer to write than it saves here.
export CARGO_INCREMENTAL=0
case ${1:-} in
  format)
    inputs .
    cargo fmt --all --check
    ;;
  scripts)
    inputs .
    .ci/lint-scripts.sh
    .ci/test_build_cache.py
    ;;
  dependencies)
    inputs "${manifests[@]}" .ci/{deny.toml,check-dependencies.sh} {eagle-core{,/varint},eagle-server{,/crates/*},tests}/Cargo.toml
    .ci/check-dependencies.sh licenses sources
    ;;
  lints)
    inputs .
    # The second is a test that plain `cargo test` does not run. The third is the program as users build it, without the feature `testing`.
    for targets in '--workspace --all-targets' '--workspace --test=linked' --bin=eagledb; do
      # shellcheck disable=SC2086
      cargo clippy $targets --locked --keep-going -- -D warnings -D deprecated_in_future
    done
    ;;
  docs)
    inputs "${manifests[@]}" eagle-core/{Cargo.toml,src,varint} eagle-server/{Cargo.toml,src,crates} tests/{Cargo.toml,src}
    RUSTDOCFLAGS='-D warnings' cargo doc --workspace --lib --no-deps --locked --keep-going
    ;;
  loom)
    inputs "${manifests[@]}" eagle-core/{Cargo.toml,src,varint}
    # Optimising the models would take longer than it saves.
    RUSTFLAGS="--cfg loom" LOOM_MAX_PREEMPTIONS=${LOOM_MAX_PREEMPTIONS:-3} \
      cargo test --config=profile.dev{,.package.eagle-core,.package.zstd-sys}.opt-level=0 \
      --locked --package eagle-core --lib --target-dir "${CARGO_TARGET_DIR:-target}/loom" -- models::
    ;;
  *) sed -n '2,/^set/s/^# \?//p' tests/checks.sh && exit 2 ;;
esac
