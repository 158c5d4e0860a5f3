#!/usr/bin/env bash
# Checks the crates in Cargo.lock by the rules of deny.toml. It takes cargo-deny from the PATH, or else from conda-forge.
#
# usage: .ci/check-dependencies.sh [licenses] [sources] [advisories]     (default: all three)
#
# `advisories` downloads the RustSec database, and so needs the internet. Without cargo-deny the exit code is 77, or 1 with CI=true.
set -euo pipefail
cd "$(dirname "$0")/.."
(($#)) || set -- licenses sources advisories
if ! command -v cargo-deny >/dev/null; then
  if ! directory=$(redis-tests/peers.sh --cargo-deny); then
    echo "The dependencies are not checked: that needs cargo-deny or micromamba on the PATH." >&2
    [[ ${CI:-} == true ]] || exit 77
    exit 1
  fi
  PATH+=:$directory
fi
cargo-deny --locked --workspace check --config .ci/deny.toml "$@"
