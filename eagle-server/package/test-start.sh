#!/usr/bin/env bash
# Starts the README's cluster with an installed program, outside the checkout, and uses it. It needs the ports 7000 to 7005.
#
# usage: eagle-server/package/test-start.sh PROGRAM
set -euo pipefail
program=$(realpath "${1:?name the program}")
work=$(mktemp -d)
cd "$work"
"$program" --version
"$program" cluster start --replicas 1 --metrics-port 8379 -- --preset durable >log 2>&1 &
cluster=$!
trap 'kill "$cluster" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
fail() { cat log >&2 && echo "FAILED: $*" >&2 && exit 1; }

for _ in {1..600}; do
  kill -0 "$cluster" 2>/dev/null || fail "the cluster has ended"
  if grep -q 'Ctrl-C' log && [[ $(redis-cli -c -p 7000 set foo bar 2>&1) == OK ]]; then
    [[ $(redis-cli -c -p 7001 get foo) == bar ]] || fail "the key is missing"
    echo "all well"
    exit
  fi
  sleep 0.1
done
fail "the cluster does not serve"
