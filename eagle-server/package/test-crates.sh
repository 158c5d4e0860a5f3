#!/usr/bin/env bash
# Packages the crates as `cargo publish` would, installs EagleDB from only those packages, and uses it.
#
# usage: eagle-server/package/test-crates.sh [OPTION...]     (of cargo install: --debug takes a fraction of the time)
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cargo package --workspace --exclude eagledb-tests --locked --no-verify --target-dir "$work/target"
# No registry has the crates yet, so each is replaced by its unpacked package.
patches=()
for package in "$work"/target/package/*.crate; do
  tar --extract --directory "$work" --file "$package"
  folder=$(basename "$package" .crate)
  [[ ${folder%-*} == eagledb ]] || patches+=(--config "patch.crates-io.${folder%-*}.path='$work/$folder'")
done
(cd "$work" && cargo install --path eagledb-[0-9]* --root . "${patches[@]}" "$@")
eagle-server/package/test-start.sh "$work/bin/eagledb"
