#!/usr/bin/env bash
# Gives a server the kinds of work that it meets in use, so that an instrumented build counts which code they run.
#
# usage: eagle-server/package/train.sh BINARY
#   TRAIN_PORT  the first of the four ports that it listens on, on 127.0.0.1; their bus ports are 10000 higher. By default 21700
#
# The compiler makes code that never ran here small instead of fast. So all that must be fast has to be here, if only briefly.
set -euo pipefail
binary=$(realpath "$1")
port=${TRAIN_PORT:-21700}
work=$(mktemp -d)
declare -A process_of=()
trap 'kill "${process_of[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
r=__rand_int__

# until_true COMMAND...
until_true() {
  local deadline=$((SECONDS + 300))
  until "$@"; do
    ((SECONDS < deadline)) || { echo "waited in vain for: $*" >&2 && exit 1; }
    sleep 0.1
  done
}

is_ready() {
  kill -0 "${process_of[$1]}" 2>/dev/null || { cat "$work/$1/log" >&2 && exit 1; }
  grep -q 'Ready to accept' "$work/$1/log"
}

# start NUMBER OPTION...
start() {
  mkdir -p "$work/$1"
  : >"$work/$1/log"
  "$binary" --port $((port + $1)) --bind 127.0.0.1 --dir "$work/$1" --save "" --pool-size 4gb "${@:2}" >"$work/$1/log" 2>&1 &
  process_of[$1]=$!
  until_true is_ready "$1"
}

# The counts are written when a server ends in order.
stop() {
  local number
  for number in "$@"; do
    kill "${process_of[$number]}"
    wait "${process_of[$number]}"
    unset "process_of[$number]"
  done
}

cli() {
  redis-cli -e -p $((port + $1)) "${@:2}"
}

# says NUMBER TEXT COMMAND...
says() {
  [[ $(cli "$1" "${@:3}") == *"$2"* ]]
}

# load REQUESTS ARGUMENT...: on the first server, with and without a pipeline. It fails at the first error reply.
load() {
  redis-benchmark -p "$port" -q -r 50000 -n $(($1 / 5)) "${@:2}" >/dev/null
  redis-benchmark -p "$port" -q -r 50000 -n "$1" -P 24 "${@:2}" >/dev/null
}

# each REQUESTS: loads with every line of the input. Keys with a number are many and small; the others grow large.
each() {
  local words
  while read -ra words; do
    load "$1" "${words[@]}"
  done
}

usual() {
  load "$1" -t set,get,incr,lpush,rpop,sadd,hset,zadd
  load $(($1 / 4)) -d 300 -t set,get
  load $(($1 / 4)) set "session:$r" "$r" ex 100
  load $(($1 / 4)) del "session:$r"
}

families() {
  each 50000 <<LINES
get key:$r
mget key:$r key:$r key:$r key:$r key:$r key:$r key:$r key:$r
mset key:$r a key:$r b key:$r c key:$r d key:$r e key:$r f
zadd ranked $r member:$r
zrange ranked 1000 1009
xadd stream * field $r
LINES
  each 10000 <<LINES
ping
set brief:$r value nx px 300
setex session:$r 100 $r
expire key:$r 1000
ttl key:$r
exists key:$r
type key:$r
persist key:$r
append text:$r $r
getrange text:$r 2 9
incrby counter:$r 7
incrbyfloat float:$r 0.5
getdel float:$r
unlink text:$r
setbit days:$r 100 1
bitcount days:$r
pfadd visitors $r
pfcount visitors
hset user:$r name $r mail $r visits 1
hincrby user:$r visits 1
hget user:$r name
hmget user:$r name mail
hgetall user:$r
hdel user:$r mail
hget myhash element:$r
hexists myhash element:$r
hscan myhash 0
hexpire myhash 100 fields 1 element:$r
hdel myhash element:$r
rpush jobs:$r $r
lrange jobs:$r 0 -1
lpop jobs:$r
rpush jobs $r $r $r
lrange jobs 0 29
lindex jobs 500
lset jobs 500 $r
llen jobs
lmove jobs done left right
blpop jobs 1
ltrim done 1 -1
sadd tags:$r red green $r
smembers tags:$r
sinter tags:$r tags:$r
sunion tags:$r tags:$r
sismember myset element:$r
srandmember myset
srem myset element:$r
spop myset
zadd scores:$r $r a 2 b
zrange scores:$r 0 -1 withscores
zincrby ranked 1 member:$r
zscore ranked member:$r
zrank ranked member:$r
zrevrange ranked 0 9 withscores
zrangebyscore ranked $r +inf limit 0 10
zcard ranked
zrem ranked member:$r
zpopmin ranked
geoadd places 13.$r 52.5 place:$r
geosearch places fromlonlat 13.1 52.5 byradius 1 km
xrange stream - + count 10
xread count 5 streams stream 0
xadd recent maxlen ~ 1000 * field $r
scan 0 count 20
dump key:$r
LINES
  # Packed collections of a hundred elements.
  load 20000 -r 100 hset profile "field:$r" "$r"
  load 20000 -r 100 hget profile "field:$r"
  load 20000 -r 100 zadd board "$r" "player:$r"
  load 5000 zrevrange board 0 9
  cli 0 xgroup create stream group 0 >/dev/null
  load 10000 xreadgroup group group reader count 2 streams stream '>'
  load 30000 eval "return redis.call('incr', KEYS[1])" 1 "counter:$r"
  load 10000 evalsha "$(cli 0 script load "return {redis.call('get', KEYS[1]), ARGV[1]}")" 1 "key:$r" "$r"
  load 500 -d 100000 -r 100 -t set,get
  seq 10000 | sed 's/.*/watch a&\nmulti\nincr a&\nhset b& f v\nexec/' | cli 0 --pipe >/dev/null
}

# Prints 96 numbers, which redis-benchmark draws anew for each request.
vector() {
  printf "0.${r}e8 -0.${r}e8 %.0s" {1..48}
}

# The types that Redis has in modules.
modules() {
  local kind blob
  cli 0 json.set document '$' '{"name":"a","count":1,"tags":["b"],"inner":{"price":1.5}}' >/dev/null
  cli 0 cms.initbydim counts 2000 5 >/dev/null
  cli 0 topk.reserve top 10 >/dev/null
  cli 0 tdigest.create digest >/dev/null
  cli 0 ft.create words prefix 1 article: schema body text kind tag price numeric sortable >/dev/null
  each 10000 <<LINES
json.set json:$r \$ {"name":"$r","count":1,"tags":["red","green"],"inner":{"price":1.5}}
json.get json:$r
json.get document \$.inner.price
json.set document \$.name "$r"
json.numincrby document \$.count 1
bf.add seen $r
bf.exists seen $r
bf.madd seen a$r b$r c$r
cf.addnx cuckoo $r
cf.exists cuckoo $r
cms.incrby counts $r 1
cms.query counts $r
topk.add top $r
tdigest.add digest 1$r
tdigest.quantile digest 0.99
ts.add sensor:$r * 1$r on_duplicate last labels room $r
ts.add sensor * 1$r on_duplicate last
ts.get sensor
ts.range sensor - + count 20 aggregation avg 10
ts.mget filter room=$r
hset article:$r body common,running,w$r,w$r kind k$r,red price 1$r
ft.search words w$r|w$r
ft.search words @kind:{k$r}
LINES
  load 500 ft.search words 'common run* @price:[1000000000000 1000000005000]' sortby price
  load 300 ft.aggregate words '@price:[0 1000000002000]' groupby 1 @price reduce count 0
  for kind in q8 noquant bin; do
    each 3000 <<LINES
vadd vectors:$kind values 96 $(vector) element:$r $kind
vsim vectors:$kind values 96 $(vector)
LINES
  done
  # Any four digits are a small FLOAT32.
  blob=$(printf "$r%.0s" {1..32})
  for kind in "hnsw cosine" "hnsw l2" "flat ip"; do
    cli 0 ft.create "$kind" prefix 1 "$kind:" schema v vector "${kind% *}" 6 type float32 dim 96 distance_metric "${kind#* }" >/dev/null
    load 3000 -r 2000000000 hset "$kind:$r" v "$blob"
    load 1000 -r 2000000000 ft.search "$kind" '*=>[KNN 10 @v $v]' params 2 v "$blob" dialect 2
  done
}

# A cluster node with a replica, an append-only file, maxmemory and a user with rules.
production() {
  local number workers value user=(--user app -a secret)
  for number in 0 1; do
    start $number --cluster-enabled yes --appendonly yes --maxmemory 2gb --maxmemory-policy allkeys-lru --repl-diskless-sync-delay 0
  done
  cli 0 acl setuser app on '>secret' '~app:*' +@all -@dangerous '+config|get' >/dev/null
  cli 0 cluster addslotsrange 0 16383 >/dev/null
  cli 1 cluster meet 127.0.0.1 "$port" >/dev/null
  until_true says 1 0-16383 cluster nodes
  cli 1 cluster replicate "$(cli 0 cluster myid)" >/dev/null
  until_true says 1 master_link_status:up info replication
  until_true says 0 cluster_state:ok cluster info
  value=$(printf 'v%.0s' {1..200})
  load 150000 "${user[@]}" set "app:$r" "$value" ex 3600
  load 150000 "${user[@]}" get "app:$r"
  load 50000 "${user[@]}" hset "app:user:$r" name "$r" profile "$value"
  seq 10000 49999 | sed 's/.*/*2\r\n$3\r\nget\r\n$6\r\na&\r\n*2\r\n$4\r\nincr\r\n$6\r\nb&\r/' | cli 0 --pipe >/dev/null
  redis-benchmark -p "$port" -q -n 20000 brpop jobs 5 >/dev/null &
  workers=$!
  redis-benchmark -p "$port" -q -n 20100 -c 10 lpush jobs "$value" >/dev/null
  wait $workers
  redis-benchmark -p "$port" -q -n 3000 -k 0 get key >/dev/null 2>&1
  stop 1 0
}

listeners() {
  local number listeners=()
  for number in 1 2 3 4 5; do
    redis-cli -p "$port" subscribe channel >/dev/null &
    process_of[listener$number]=$! listeners+=("listener$number")
  done
  until_true says 0 5 pubsub numsub channel
  load 30000 publish channel message
  for number in "${listeners[@]}"; do
    kill "${process_of[$number]}"
    unset "process_of[$number]"
  done
}

echo "== commands"
start 0
usual 100000
families
modules
listeners

echo "== files and replicas"
cli 0 bgsave >/dev/null
until_true says 0 rdb_bgsave_in_progress:0 info persistence
cli 0 config set appendonly yes repl-diskless-sync-delay 0 >/dev/null
start 1 --replicaof 127.0.0.1 "$port"
until_true says 1 master_link_status:up info replication
usual 30000
until_true says 0 aof_rewrite_in_progress:0 info persistence
stop 0 1
rm "$work/0/eagle.pool"
start 0 --appendonly yes
cli 0 flushall >/dev/null
stop 0

echo "== a full cache, and more data than memory"
start 0 --maxmemory 24mb --maxmemory-policy allkeys-lru
load 100000 -d 1000 -t set,get
cli 0 config set maxmemory 0 pool-memory 32mb >/dev/null
load 100000 -d 1000 -r 100000 -t set,get
stop 0

if command -v openssl >/dev/null; then
  echo "== TLS"
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
    -keyout "$work/key" -out "$work/certificate" 2>/dev/null
  start 3 --port 0 --tls-port "$port" --tls-cert-file "$work/certificate" --tls-key-file "$work/key" --tls-auth-clients no
  load 50000 --tls --insecure -t set,get
  redis-benchmark -p "$port" -q -n 500 -k 0 --tls --insecure -t get >/dev/null 2>&1
  stop 3
fi

echo "== as in production"
rm -r "${work:?}"/[0-9]
production

echo "== a cluster"
rm -r "${work:?}"/[0-9]
for number in 0 1 2; do
  start $number --cluster-enabled yes
done
redis-cli --cluster create 127.0.0.1:{$((port)),$((port + 1)),$((port + 2))} --cluster-yes >/dev/null
for number in 0 1 2; do
  until_true says $number cluster_state:ok cluster info
done
load 100000 --cluster -t set,get,incr,hset
cli 0 config set cluster-routing proxy >/dev/null
load 50000 -t set,get
load 5000 mget "key:$r" "key:$r" "key:$r"
cli 0 cluster migrateslots slotsrange 0 4000 node "$(cli 1 cluster myid)" >/dev/null
until_true says 0 success cluster getslotmigrations
stop 0 1 2
