#!/usr/bin/env bash
# Runs docker/compose.yml under a Docker engine that has a network, a socket and a data directory of its own.
#
# usage: tests/lab/containers/compose.sh [SERVER]      (without one, the Dockerfile builds it)
#
# It needs root, Debian's docker.io, iptables and debootstrap, and docker-compose 2 or later, which conda-forge has.
# To build, take one from 2.20 to 2.35: later ones need docker-buildx, and refuse that of conda-forge.
set -euo pipefail
server=${1:+$(realpath "$1")}
cd "$(dirname "$0")/../../.."
work=$(mktemp -d)
export DOCKER_HOST=unix://$work/socket DOCKER_CONFIG=$work/client
unset DOCKER_CONTEXT
echo "{\"deprecated-key-path\": \"$work/key.json\"}" >"$work/daemon.json"
# The network, the mounts and all containers end with these namespaces.
unshare --net --mount --pid --fork --kill-child --mount-proc sh -c 'mount -t tmpfs tmpfs /run && ip link set lo up && "$@"' sh \
  dockerd --host "$DOCKER_HOST" --data-root "$work/data" --config-file "$work/daemon.json" >"$work/log" 2>&1 &
engine=$!
trap 'kill -KILL $engine; wait 2>/dev/null; rm -rf "$work"' EXIT
until docker version >/dev/null 2>&1; do
  kill -0 $engine || { cat "$work/log" && exit 1; }
  sleep 1
done
if [[ $server ]]; then
  EAGLEDB_BIN=$server docker/base-from-debian.sh >"$work/build" 2>&1 || { tail -n 20 "$work/build" && exit 1; }
else
  docker/base-from-debian.sh --bases >"$work/build" 2>&1 || { tail -n 20 "$work/build" && exit 1; }
  export DEBIAN_IMAGE=eagledb-debian RUST_IMAGE=eagledb-rust DOCKER_BUILDKIT=1
  docker-compose --file docker/compose.yml up --build --wait
  # Another commit's name must compile only the last crate again.
  docker-compose --file docker/compose.yml --progress plain build --build-arg EAGLEDB_COMMIT=0123abcd 2>&1 | tee "$work/build"
  [[ $(grep -c Compiling "$work/build") == 1 ]]
fi
nsenter --net --target $engine python3 -Bu tests/lab/containers/compose.py
echo "all well"
