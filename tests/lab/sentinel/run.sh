#!/usr/bin/env bash
# Runs redis-py, ioredis, node-redis and phpredis in their Sentinel mode on one shard with a witness, through the faults of faults.py:
# first with a password, then with a password and TLS. Needs root for the network namespaces, and node, npm and openssl.
#
# usage: tests/lab/sentinel/run.sh SERVER
set -euo pipefail
server=$(realpath "$1")
cd "$(dirname "$0")"
installed=$PWD/../.sentinel
mkdir -p "$installed"
if [[ ! -d $installed/node_modules/redis ]]; then
  npm install --silent --no-audit --no-fund --prefix "$installed" ioredis@5.11.1 redis@6.4.0
fi
if ! "$installed/venv/bin/python" -c 'import redis' 2>/dev/null; then
  python3 -m venv "$installed/venv"
  "$installed/venv/bin/pip" install --quiet 'redis==8.1.0'
fi
ln -sf "$(../../../redis-tests/peers.sh --phpredis)/bin/php" "$installed/php"
# Node looks for modules beside a script.
cp writer.mjs "$installed"
python3 faults.py "$server" "$installed"
python3 faults.py "$server" "$installed" --tls
