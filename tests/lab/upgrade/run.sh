#!/usr/bin/env bash
# Starts six nodes of a release, with replicas, lossless failover and shared users and settings. Upgrades them to this
# checkout with `eagledb cluster upgrade --to-version` while clients write, and fails if an acknowledged write is lost.
# Six more nodes have no options. They are restarted one by one with this checkout, and then with the release again.
#
# usage: tests/lab/upgrade/run.sh [COMMIT]      (1fe4b59f or later; by default the last release in eagle-core/FORMAT.md)
#   EAGLEDB_OLD_BIN  a binary of the release; by default build.sh builds one from git
#   EAGLEDB_BIN      the new binary; by default the workspace's own is built
#   EAGLEDB_PRESET   durable or cache, for a release that has presets; by default none
set -euo pipefail
[[ -z ${EAGLEDB_OLD_BIN:-} ]] || EAGLEDB_OLD_BIN=$(realpath -e "$EAGLEDB_OLD_BIN")
[[ -z ${EAGLEDB_BIN:-} ]] || EAGLEDB_BIN=$(realpath -e "$EAGLEDB_BIN")
cd "$(dirname "$0")/../../.."

last=$(awk '/^#/ { inside = $0 == "## Releases" } inside && /^\| / { commit = $2 } END { print commit }' eagle-core/FORMAT.md)
EAGLEDB_OLD_BIN=${EAGLEDB_OLD_BIN:-$(tests/lab/upgrade/build.sh "${1:-$last}")}
export EAGLEDB_OLD_BIN EAGLEDB_PRESET=${EAGLEDB_PRESET:-none}
exec tests/run.sh one cluster_of_a_release --ignored --nocapture
