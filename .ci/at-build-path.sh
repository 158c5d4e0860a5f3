#!/usr/bin/env bash
# Runs a command in this checkout, but at the path at which `target` was last built. At another path, rustc would discard its incremental
# state. The checkout is mounted there for this command alone. If that is not permitted, the command runs in place.
#
# usage: .ci/at-build-path.sh COMMAND...
set -euo pipefail
cd "$(dirname "$0")/.."
path=$(cat target/debug/built-at 2>/dev/null) || exec "$@"
[[ $path != "$(pwd -P)" ]] || exec "$@"
if mkdir -p "$path" && unshare --mount mount --bind . "$path"; then
  echo "The build was made in $path, so this checkout is mounted there."
  # shellcheck disable=SC2016 # for the inner shell
  exec unshare --mount bash -ec 'mount --bind . "$0"; cd "$0"; exec "$@"' "$path" "$@"
fi
echo "This checkout cannot be mounted at $path, so changed crates are compiled whole."
exec "$@"
