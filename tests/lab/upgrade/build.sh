#!/usr/bin/env bash
# Builds the server of a commit from this repository's history, without optimisation, and prints the binary's path.
# Each commit is built once, under target/released. All commits share one build directory.
#
# usage: tests/lab/upgrade/build.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/../../.."
name=${1:?usage: tests/lab/upgrade/build.sh COMMIT}
if ! commit=$(git rev-parse --quiet --verify "$name^{commit}"); then
  echo "This repository has no commit $name. A shallow clone needs 'git fetch --unshallow'." >&2
  exit 1
fi
work=$PWD/target/released
binary=$work/eagledb-${commit:0:7}

mkdir -p "$work"
exec 9>"$work/lock"
flock 9
if [[ ! -x $binary ]]; then
  rm -rf "$work/source"
  mkdir "$work/source"
  # Cargo finds changes by the times of the files, so they must be newer than the previous build.
  git archive "$commit" | tar --extract --touch --directory "$work/source"
  cd "$work/source"
  # Releases up to 2eb158e deny warnings, and a newer Rust has more of them.
  RUSTFLAGS=--cap-lints=allow CARGO_INCREMENTAL=0 EAGLEDB_COMMIT=$commit \
    cargo build --locked --package eagledb --bin eagledb --target-dir "$work/build" \
    --config profile.dev.opt-level=0 --config profile.dev.debug=false >&2
  mv "$work/build/debug/eagledb" "$binary"
fi
echo "$binary"
