#!/usr/bin/env bash
# Builds the manual into a site with search, in target/book. Needs mdBook 0.5 (the package mdbook of conda-forge or crates.io).
#
# Pages link to documents in other directories. So all that SUMMARY.md lists are first copied to one tree, at the same
# paths as in the repository.
set -euo pipefail
cd "$(dirname "$0")/../.."
docs=eagle-server/docs
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

mkdir "$work/src"
cp "$docs/book.toml" "$work"
sed -e "s#](#]($docs/#" -e "s#$docs/\.\./\.\./##" -e 's#docs/\.\./##' "$docs/SUMMARY.md" >"$work/src/SUMMARY.md"
mapfile -t pages < <(sed -n 's/.*](\(.*\))$/\1/p' "$work/src/SUMMARY.md")
cp --parents --recursive "${pages[@]}" "$docs"/*.png redis-tests/skip "$work/src"
mdbook build "$work" --dest-dir "$PWD/target/book"
echo "$PWD/target/book/index.html"
