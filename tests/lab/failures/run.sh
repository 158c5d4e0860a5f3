#!/usr/bin/env bash
# Six nodes, three of them replicas, whose processes are killed and paused and whose network is cut, lossy and slow, while
# clients append to lists and read them. Says what was lost, and fails if a Redis Cluster may not lose that: see README.md.
#
# usage: tests/lab/failures/run.sh [SECONDS]      (default 3600)
#   EAGLEDB_BIN           the server binary; by default the dev profile is built
#   EAGLEDB_LOSSLESS      if set, the nodes have `cluster-lossless yes`, and may lose nothing
#   EAGLEDB_ARGS          more of its command line
#   EAGLEDB_FAILURE_SEED  what goes wrong; chosen at random and printed otherwise
#
# Faults of the network take root, which makes network namespaces for them, and nft(8). For a comparison with the reference:
#   EAGLEDB_BIN=redis-server EAGLEDB_ARGS="--appendonly yes --appendfsync no" tests/lab/failures/run.sh 600
# (without its append-only file it would forget everything at each kill -9).
set -euo pipefail
cd "$(dirname "$0")/../../.."
export EAGLEDB_FAILURE_SECONDS=${1:-3600}

tests/setup.sh
exec tests/run.sh one "failures::a_${EAGLEDB_LOSSLESS:+lossless_}cluster" --nocapture
