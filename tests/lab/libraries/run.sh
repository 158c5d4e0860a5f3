#!/usr/bin/env bash
# Runs the tests of cluster clients in several networks and over TLS with ioredis and redis-rs beside redis-py.
# Needs node and npm, and root for the network namespaces. EAGLEDB_BIN replaces the workspace's own binary.
set -euo pipefail
cd "$(dirname "$0")/../../.."
export EAGLEDB_LIBRARIES=${TMPDIR:-/tmp}/eagledb-libraries
mkdir -p "$EAGLEDB_LIBRARIES"
[[ -d $EAGLEDB_LIBRARIES/node_modules/ioredis ]] ||
  npm install --silent --no-audit --no-fund --prefix "$EAGLEDB_LIBRARIES" ioredis@5.11.1
cargo build --package eagledb-tests --features redis-rs --bin rounds
# Node looks for modules beside a script.
cp tests/lab/libraries/rounds.cjs "${CARGO_TARGET_DIR:-target}/debug/rounds" "$EAGLEDB_LIBRARIES"
cargo test --package eagledb-tests --test cluster -- clients_of_three_networks libraries_with_verification
