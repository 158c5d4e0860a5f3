#!/usr/bin/env bash
# Clusters with drawn settings, whose processes are killed and paused and whose network is cut, lossy and slow, while clients
# write and read. Says what was lost, and fails if the settings do not admit that: see README.md.
#
# usage: tests/lab/failures/run.sh [SECONDS]      (default 3600)
#   EAGLEDB_BIN               the server binary; by default the dev profile is built
#   EAGLEDB_ARGS              more of its command line
#   EAGLEDB_FAILURE_SEED      the settings and faults; chosen at random and printed otherwise
#   EAGLEDB_FAILURE_SETTINGS  the settings of all clusters, as a run prints them
#   EAGLEDB_PRESET            none, durable or cache for all clusters; otherwise those with drawn settings take them in turn
#   EAGLEDB_FAILURE_KINDS     only these kinds of rounds, such as 'PowerCut Move' (tests/src/failures/trouble.rs)
#   EAGLEDB_FAILURE_FIXED     if set, one cluster runs only the commands and faults that any Redis Cluster takes
#   EAGLEDB_LOSSLESS          the same with `cluster-lossless yes`
#   EAGLEDB_FAILURE_THREE     if set, clusters of three nodes lose a machine after each mishap
#
# Faults of the network take root, which makes network namespaces for them, and nft(8). For a comparison with the reference:
#   EAGLEDB_FAILURE_FIXED=1 EAGLEDB_BIN=redis-server EAGLEDB_ARGS="--appendonly yes --appendfsync no" tests/lab/failures/run.sh 600
# (without its append-only file it would forget everything at each kill -9).
set -euo pipefail
cd "$(dirname "$0")/../../.."
export EAGLEDB_FAILURE_SECONDS=${1:-3600}

settings=drawn
[[ -z ${EAGLEDB_FAILURE_FIXED:-}${EAGLEDB_LOSSLESS:-} ]] || settings=fixed
[[ $settings == drawn ]] || export EAGLEDB_PRESET=${EAGLEDB_PRESET:-none}
[[ -z ${EAGLEDB_LOSSLESS:-} ]] || export EAGLEDB_FAILURE_SETTINGS=Lossless=yes

test=with_${settings}_settings
[[ -z ${EAGLEDB_FAILURE_THREE:-} ]] || test=with_three_nodes

tests/setup.sh
exec tests/run.sh one "failures::$test" --nocapture
