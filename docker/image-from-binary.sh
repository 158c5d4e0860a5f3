#!/usr/bin/env bash
# Builds the image around a binary that is built already.
#
# usage: docker/image-from-binary.sh BINARY TAG
#   ARCHITECTURE  that of the binary, amd64 or arm64; by default this machine's. Another one needs emulation
#   DEBIAN_IMAGE  another base than that of the Dockerfile
set -euo pipefail
binary=$(realpath "$1")
cd "$(dirname "$0")/.."
platform=(${ARCHITECTURE:+--platform "linux/$ARCHITECTURE"})
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

install -D "$binary" "$work/context/usr/local/bin/eagledb"
install -D --mode 644 LICENSE "$work/context/usr/share/doc/eagledb/copyright"
eagle-server/package/notices.py >"$work/context/usr/share/doc/eagledb/NOTICES"
tar -C "$work/context" -c . | docker import "${platform[@]}" - eagledb-binary

# Without the stage that builds from source, which a Docker without BuildKit would run, too. Of the sources the rest needs
# two scripts.
mkdir -p "$work/context/docker"
cp docker/entrypoint.sh docker/valkey-cli.sh "$work/context/docker/"
sed '/^FROM .* AS build$/,/^$/d' docker/Dockerfile >"$work/Dockerfile"
# A Docker without BuildKit would take a base of another architecture, if it has one.
[[ -z ${ARCHITECTURE:-} || -n ${DEBIAN_IMAGE:-} ]] || docker pull "${platform[@]}" "$(sed -n 's/^ARG DEBIAN_IMAGE=//p' docker/Dockerfile)"
docker build "${platform[@]}" --file "$work/Dockerfile" --tag "$2" \
  ${DEBIAN_IMAGE:+--build-arg "DEBIAN_IMAGE=$DEBIAN_IMAGE"} --build-arg BINARY_IMAGE=eagledb-binary "$work/context"
