#!/usr/bin/env bash
# EagleDB for 64-bit ARM: builds it, starts it and uses it: every type, scripts, expiry, kill -9, append-only files, a cluster of
# one node; then the core's unit tests. On a machine that is no ARM all that runs under qemu-user.
#
# usage: tests/lab/arm/run.sh [FILTER...]   (of the unit tests; default: pmem:: store:: sync::)
#        tests/lab/arm/run.sh --server      no unit tests; a missing tool is a failure
#   EAGLEDB_BIN  a server for ARM that is built already
#
# Needs redis-tools, and root to install a cross compiler and qemu through apt. Where these cannot be had, says so and ends well.
# What emulation does not show: on x86 it keeps more order between threads than ARM does. For that there are the loom tests,
# and the heads of the modules in eagle-core/src/sync.
#
# It leaves target/arm/eagledb, which runs that server like any other program. So the rest of the tests can be had as well:
#   EAGLEDB_BIN=$PWD/target/arm/eagledb cargo test --package eagle-server --test linked scripts::
set -euo pipefail
cd "$(dirname "$0")/../../.."
source eagle-server/package/arm.sh
filters=("$@")
((${#filters[@]})) || filters=(pmem:: store:: sync::)

if [[ $* != --server ]]; then
  command -v redis-cli >/dev/null || { echo "skipped: redis-cli is not installed" && exit 0; }
  why=$({ prepare_arm && prepare_arm_rust; } 2>&1) || { echo "skipped: ${why##*$'\n'}" && exit 0; }
fi
prepare_arm
if [[ -z ${EAGLEDB_BIN:-} ]]; then
  build_arm eagledb
  EAGLEDB_BIN=$built/eagledb
fi
out=${CARGO_TARGET_DIR:-target}/arm
mkdir -p "$out"
cat >"$out/eagledb" <<RUN
#!/bin/sh
export QEMU_LD_PREFIX=${QEMU_LD_PREFIX:-}
exec ${runner[*]} "$(realpath "$EAGLEDB_BIN")" "\$@"
RUN
chmod +x "$out/eagledb"

port=${ARM_PORT:-17480}
work=$(mktemp -d)
server=
finish() {
  [[ -z $server ]] || kill -9 "$server" 2>/dev/null || true
  wait
  rm -rf "$work"
}
trap finish EXIT

say() { echo "== $*"; }
fail() {
  echo "FAILED: $*" >&2
  tail -n 20 "$work/log" >&2
  exit 1
}
use() { redis-cli -p "$port" "$@"; }

# start OPTION...: a server in the same folder.
start() {
  "$out/eagledb" --port "$port" --bind 127.0.0.1 --dir "$work" --save "" --pool-size 256mb "$@" >"$work/log" 2>&1 &
  server=$!
  for _ in {1..600}; do
    [[ $(use ping 2>/dev/null) == PONG ]] && return
    kill -0 $server 2>/dev/null || fail "the server has ended"
    sleep 0.1
  done
  fail "the server does not answer"
}
stop() {
  kill "$server"
  wait "$server" || fail "the server's end"
  server=
}
crash() {
  kill -9 "$server"
  wait "$server" 2>/dev/null || true
  server=
}

# expect REPLY COMMAND...: the lines of the reply, with spaces between them.
expect() {
  local wanted=$1 found
  shift
  found=$(use "$@" | paste --serial --delimiters ' ')
  [[ $found == "$wanted" ]] || fail "$*: '$found' instead of '$wanted'"
}

# What must be there after every restart.
look() {
  expect "some text" get string
  expect 42 get counter
  expect 0.30000000000000004 get float
  expect "c b a z" lrange list 0 -1
  expect "1 2 3" sort set
  expect "v2" hget hash f2
  expect "a 1.5 b 2" zrange zset 0 -1 withscores
  expect 2 xlen stream
  expect "1-1 f v" xrange stream - + count 1
  expect 1000 llen long
  expect 3000 hlen table
  expect 100000 strlen large
  (($(use pttl mortal) > 0)) || fail "the expiry is lost"
}

say "serving"
start
expect "OK" set string "some text"
expect 42 incrby counter 42
expect "OK" set float 0.1
expect 0.30000000000000004 eval "local v = redis.call('get', KEYS[1]) + 0.2
  redis.call('set', KEYS[1], string.format('%.17g', v)) return redis.call('get', KEYS[1])" 1 float
expect 3 lpush list a b c
expect 4 rpush list z
expect 3 sadd set 1 2 3
expect 2 hset hash f1 v1 f2 v2
expect 2 zadd zset 2 b 1.5 a
expect "1-1" xadd stream 1-1 f v
expect "2-1" xadd stream 2-1 f w
expect OK xgroup create stream group 0
expect "stream 1-1 f v" xreadgroup group group me count 1 streams stream ">"
expect OK set mortal x ex 1000
expect OK set short x px 50
expect 1000 eval "for i = 1, 1000 do redis.call('rpush', KEYS[1], string.rep('x', i)) end return redis.call('llen', KEYS[1])" 1 long
expect 3000 eval "for i = 1, 3000 do redis.call('hset', KEYS[1], i, i) end return redis.call('hlen', KEYS[1])" 1 table
expect 100000 eval "redis.call('set', KEYS[1], string.rep('y', 100000)) return redis.call('strlen', KEYS[1])" 1 large
expect lib function load "#!lua name=lib
  redis.register_function('twice', function(keys, args) return args[1] * 2 end)"
expect 14 fcall twice 0 7
sleep 0.1
expect "" get short
look

say "kill -9 amid writes"
redis-benchmark -p "$port" -n 1000000 -r 10000 -P 16 -q set key:__rand_int__ value >/dev/null 2>&1 &
load=$!
sleep 2
acknowledged=$(use incr counted)
crash
wait $load || true
start
expect "$acknowledged" get counted
look
expect 14 fcall twice 0 7
keys=$(use dbsize)
((keys > 100)) || fail "only $keys keys are there"
stop
"$out/eagledb" pool check "$work/eagle.pool" || fail "the pool is not sound"

say "append-only files"
start --appendonly yes
expect OK set later yes
crash
rm "$work/eagle.pool"
start --appendonly yes
look
expect yes get later
expect "$keys" eval "redis.call('del', 'later') return redis.call('dbsize')" 0
stop
rm -r "${work:?}"/*

say "a cluster of one node"
start --cluster-enabled yes
expect OK cluster addslotsrange 0 16383
for _ in {1..300}; do
  use cluster info | grep -q cluster_state:ok && break
  sleep 0.1
done
expect OK set key value
crash
start --cluster-enabled yes
for _ in {1..300}; do
  use cluster info | grep -q cluster_state:ok && break
  sleep 0.1
done
expect value get key
expect 12539 cluster keyslot key
stop

[[ $* != --server ]] || { say "all well" && exit 0; }

say "unit tests of the core"
skipped=()
if ((${#runner[@]})); then
  # It takes all addresses there are, and qemu-user keeps a note of each page. Simulated crashes take an hour, and are the same on
  # every machine.
  skipped+=(--skip a_pool_is_no_larger_than_there_are_addresses --skip crash --skip mutation)
fi
if ! "$EAGLEDB_BIN" --version >/dev/null 2>&1; then
  # These start themselves as another process, which takes a kernel that gives programs for ARM to qemu (binfmt_misc).
  for test in every_missing_flush_or_fence_is_noticed every_step_left_out_is_noticed a_full_disk_is_out_of_space \
    a_killed_process_loses_nothing; do
    skipped+=(--skip "$test")
  done
fi
# An older processor: qemu-user says of the newest one that programs may clean lines to the point of persistence, and ends
# them when they do.
QEMU_CPU=cortex-a72 cargo test --locked --package eagle-core --lib --target $target -- "${filters[@]}" "${skipped[@]}"
say "all well"
