#!/usr/bin/env bash
# Runs real libraries from the package registries as their users would, on a cluster of three EagleDB nodes:
#
#   that know the cluster       BullMQ, dogpile.cache, limits
#   that know one Redis only    Celery, RQ, Dramatiq, BullMQ, channels_redis, django-redis: on one redis-server; in a namespace,
#                               through one node, behind a TCP balancer, while the slot of their keys moves from node to node,
#                               and while another node is killed and started again and again
#
# If the node that has their keys is killed they do what they do when one redis-server is: their connections end, and what a
# library does not try again it does not try again there.
#
# usage: tests/lab/applications/run.sh
#   EAGLEDB_BIN  the server binary; by default the dev profile is built
set -euo pipefail
cd "$(dirname "$0")"
installed=$PWD/../.applications
base_port=${APPLICATIONS_PORT:-17300}
missing=()

if [[ -z ${EAGLEDB_BIN:-} ]]; then
  (cd ../../.. && cargo build --package eagledb)
  EAGLEDB_BIN=$PWD/../../../target/debug/eagledb
fi
for tool in node npm python3; do
  command -v $tool >/dev/null || missing+=("${tool/%node/nodejs}")
done
if ((${#missing[@]})); then
  as_root=()
  ((EUID == 0)) || as_root=(sudo)
  "${as_root[@]}" apt-get -qq update
  DEBIAN_FRONTEND=noninteractive "${as_root[@]}" apt-get -qq install --yes "${missing[@]}"
fi

mkdir -p "$installed"
if [[ ! -d $installed/node_modules/bullmq ]]; then
  npm install --silent --no-audit --no-fund --prefix "$installed" bullmq@5.81.5 ioredis@5.11.1
fi
if ! "$installed/venv/bin/python" -c 'import limits, dogpile.cache' 2>/dev/null; then
  python3 -m venv "$installed/venv"
  "$installed/venv/bin/pip" install --quiet 'limits[rediscluster]==5.8.0' 'dogpile.cache==1.5.0' 'redis==8.1.0'
fi
if ! "$installed/venv/bin/python" -c 'import celery, rq, dramatiq, channels_redis, django_redis' 2>/dev/null; then
  "$installed/venv/bin/pip" install --quiet 'celery==5.7.0' 'rq==3.1.0' 'dramatiq==2.2.1' 'channels_redis==4.3.0' \
    'Django==5.2.20' 'django-redis==7.0.0'
fi

dir=$(mktemp -d)
"$EAGLEDB_BIN" cluster start --nodes 3 --base-port "$base_port" --dir "$dir" >"$dir/log" 2>&1 &
cluster=$!
helpers=()
trap 'kill "${helpers[@]}" 2>/dev/null; kill -INT $cluster 2>/dev/null; wait $cluster 2>/dev/null; rm -rf "$dir"' EXIT
for _ in {1..300}; do
  redis-cli -p "$base_port" cluster info 2>/dev/null | grep -q 'cluster_state:ok' && break
  sleep 0.1
done

failed=0
check() {
  echo "== $*"
  timeout 120 "$@" || failed=1
}
# Where node looks for what a script in another folder imports.
cp queue.mjs "$installed/queue.mjs"
check node "$installed/queue.mjs" "$base_port"
check "$installed/venv/bin/python" cache.py "$base_port"
check "$installed/venv/bin/python" limiter.py "$base_port"

# With one Redis in mind, and a user who lives in a namespace.
python=$installed/venv/bin/python balancer_port=$((base_port + 9))
ports=("$base_port" $((base_port + 1)) $((base_port + 2)))
redis-cli --cluster call "127.0.0.1:$base_port" ACL SETUSER shop on '>secret' '~*' '&*' +@all >/dev/null
redis-cli --cluster call "127.0.0.1:$base_port" CONFIG SET user-namespaces shop >/dev/null
"$python" balancer.py "$balancer_port" "${ports[@]}" &
helpers+=($!)
one_redis() {
  local url="redis://${2-shop:secret@}127.0.0.1:$1/0" name
  for name in celery_jobs rq_jobs dramatiq_jobs channels_groups django_cache; do
    check "$python" "$name.py" "$url"
  done
  check node "$installed/queue.mjs" "$url"
  ((failed == 0))
}
redis-server --port $((base_port + 10)) --save "" --dir "$dir" >/dev/null &
helpers+=($!)
one_redis $((base_port + 10)) "" || true
for port in "${ports[@]}" "$balancer_port"; do
  one_redis "$port" || true
done
"$python" move.py shop "${ports[@]}" >"$dir/moves" &
helpers+=($!)
one_redis "${ports[1]}" || true
echo "the slot has moved $(grep -c moved "$dir/moves") times"

# Nodes of our own. The first has the keys of shop, the second the connections, and the third is killed.
start_node() {
  mkdir -p "$dir/own/$1"
  "$EAGLEDB_BIN" --port "$1" --bind 127.0.0.1 --dir "$dir/own/$1" --save "" --cluster-enabled yes --user-namespaces shop \
    --user shop on '>secret' '~*' '&*' +@all >>"$dir/log" 2>&1 &
}
addresses=()
for port in $((base_port + 20)) $((base_port + 21)) $((base_port + 22)); do
  start_node "$port"
  helpers+=($!)
  addresses+=("127.0.0.1:$port")
done
sleep 1
redis-cli --cluster create "${addresses[@]}" --cluster-yes >>"$dir/log"
for address in "${addresses[@]}"; do
  for _ in {1..300}; do
    redis-cli -p "${address#*:}" cluster info | grep -q cluster_state:ok && break
    sleep 0.1
  done
done
one_redis $((base_port + 21)) &
running=$!
restarts=0
while kill -0 $running 2>/dev/null; do
  sleep 1
  kill -9 "${helpers[-1]}"
  wait "${helpers[-1]}" 2>/dev/null || true
  start_node $((base_port + 22))
  helpers[-1]=$!
  restarts=$((restarts + 1))
done
wait $running || failed=1
echo "a node has been killed $restarts times"
((failed == 0)) || { echo "some applications failed" >&2; tail -n 20 "$dir"/log >&2; exit 1; }
echo "all applications work"
