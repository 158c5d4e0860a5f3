#!/usr/bin/env bash
# Runs docker/compose.yml under a Docker engine that has a network, a socket and a data directory of its own.
#
# usage: tests/lab/containers/compose.sh SERVER
#
# It needs root, Debian's docker.io, iptables and debootstrap, and docker-compose 2 or later, which conda-forge has.
set -euo pipefail
server=$(realpath "${1:?name the server}")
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
EAGLEDB_BIN=$server docker/base-from-debian.sh >"$work/build" 2>&1 || { tail -n 20 "$work/build" && exit 1; }
nsenter --net --target $engine python3 -Bu tests/lab/containers/compose.py
echo "all well"
