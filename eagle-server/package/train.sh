#!/usr/bin/env bash
# Gives a server the kinds of work that it meets in use, so that an instrumented build counts which code they run.
#
# usage: eagle-server/package/train.sh BINARY
#   TRAIN_PORT  the first of the four ports that it listens on, on 127.0.0.1; their bus ports are 10000 higher. By default 21700
#
# The compiler inlines little into code that never ran here. So all that must be fast has to be here, if only briefly.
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

# load REQUESTS ARGUMENT...: on the first server, from one client, from many, and in pipelines. It fails at the first error reply.
load() {
  redis-benchmark -p "$port" -q -r 50000 -n $(($1 / 5)) -c 1 "${@:2}" >/dev/null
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

# repeat COUNT LINE...: the lines, once for each number, which stands where they have &. They are sent as one pipeline, and then
# a tenth of them one by one.
repeat() {
  local lines
  lines=$(IFS=';' && echo "${*:2}")
  seq "$1" | sed "s/.*/${lines//;/\\n}/" >"$work/requests"
  awk '{ printf "*%d\r\n", NF; for (i = 1; i <= NF; i++) printf "$%d\r\n%s\r\n", length($i), $i }' "$work/requests" \
    | cli 0 --pipe >/dev/null
  head -n $(($1 * ($# - 1) / 10)) "$work/requests" | cli 0 >/dev/null
}

# many COUNT WORDS: prints the words so many times.
many() {
  seq "$1" | sed "s/.*/$2/" | tr '\n' ' '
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
  load 150 -d 1000000 -r 30 -c 4 -t set,get
  repeat 10000 'watch a&' multi 'incr a&' 'hset b& f v' exec
}

# The other commands of the core types.
rarer() {
  each 2500 <<LINES
setnx text:$r $r
getset text:$r $r
getex text:$r px 100000
psetex text:$r 100000 $r
setrange text:$r 5 $r
strlen text:$r
lcs text:$r text:$r
msetnx text:$r a text:$r b
decr counter:$r
decrby counter:$r 3
pexpire key:$r 1000000 nx
expireat key:$r 4000000000
pttl key:$r
touch key:$r
copy key:$r copy:$r replace
object encoding key:$r
memory usage key:$r
randomkey
dbsize
getbit days:$r 100
bitfield days:$r incrby u8 8 1 get i16 0
hmset user:$r name $r mail $r
hsetnx user:$r since $r
hincrbyfloat user:$r credit 0.5
hkeys user:$r
hvals user:$r
hlen user:$r
hstrlen user:$r name
hscan user:$r 0
hexpire user:$r 1000 fields 1 name
httl user:$r fields 1 name
hgetex user:$r ex 1000 fields 1 mail
hsetex user:$r ex 1000 fields 1 token $r
hpersist user:$r fields 1 name
hgetdel user:$r fields 1 token
hrandfield profile 3 withvalues
hgetall profile
rpoplpush jobs done
linsert done after $r $r
lpos done $r
lrem done 1 $r
lmpop 1 jobs left count 2
sadd numbers:$r 1$r 2$r 3 4
sismember numbers:$r 3
smembers numbers:$r
smismember tags:$r red blue
scard tags:$r
sdiff tags:$r tags:$r
smove tags:$r tags:$r red
sscan tags:$r 0
zincrby board 1 player:$r
zremrangebyrank board 100 -1
zrangebyscore board 0 +inf withscores
zscore board player:$r
zrevrank ranked member:$r
zmscore ranked member:$r member:$r
zcount ranked $r +inf
zrevrangebyscore ranked $r 0 limit 0 10
zrangestore part:$r ranked 0 9
zremrangebyscore ranked $r $r
zremrangebyscore scores:$r 0 2
zrandmember ranked 3
zscan ranked 0
zadd names 0 $r
zrangebylex names [$r + limit 0 10
zpopmax names
geodist places place:$r place:$r
geopos places place:$r
geohash places place:$r
xadd events:$r * kind click user $r
xlen stream
xrevrange stream + - count 10
xpending stream group - + 10
xautoclaim stream group other 0 0 count 5
xtrim recent maxlen 500
arset array:$r 5 $r
arget array:$r 5
arring ring 1000 $r
argetrange ring 0 9
client setname worker
hello 3
time
LINES
  repeat 5000 'xadd tasks * task &' multi 'sadd queues default' 'lpush queue job&' exec 'brpop urgent queue 1'
  cli 0 xgroup create work group 0 mkstream >/dev/null
  seq 5000 | sed 's/.*/xadd work &-1 task &\nxreadgroup group group reader streams work >\nxack work group &-1\nxdel work &-1/' | cli 0 >/dev/null
}

# Commands with many elements, and commands that go through whole values.
bulk() {
  local number
  each 250 <<LINES
hset wide $(many 200 "field:& $r")
hset wide:$r $(many 50 "field:& $r") long $(printf "$r%.0s" {1..20})
hmget wide $(many 50 field:\&)
hgetall wide
mset $(many 50 "key:$r $r")
del $(many 50 "key:$r")
rpush long $(many 100 "$r")
lrange long 0 499
lpop long 90
zadd sorted $(many 100 "$r member:$r")
zrange sorted 0 499 withscores
zrem sorted $(many 50 "member:$r")
zremrangebyrank sorted 0 19
sadd members $(many 100 "$r")
srem members $(many 50 "$r")
pfadd counted $(many 100 "$r")
LINES
  for number in 1 2; do
    load 1000 -r 1000 sadd set$number "$r"
    load 1000 -r 1000 sadd integers$number "1$r"
    load 1000 -r 1000 zadd zset$number "$r" "$r"
    load 100 setrange bits$number 200000 "$r"
  done
  each 120 <<LINES
smembers set1
sinter set1 set2
sinter integers1 integers2
sintercard 2 set1 set2
sunion set1 set2
sunionstore result set1 set2
sdiff set1 set2
zunion 2 zset1 zset2 withscores
zunionstore result 2 zset1 zset2 weights 1 2
zinter 2 zset1 zset2
zintercard 2 zset1 zset2
zdiff 2 zset1 zset2
sort integers1 limit 0 100
sort set1 alpha
bitcount bits1
bitpos bits1 1
bitop xor result bits1 bits2
bitop and result bits1 bits2
pfmerge merged visitors counted
pfcount visitors counted
scan 0 match key:* count 1000
dump zset1
info
LINES
  for number in 1 2 3; do
    cli 0 keys 'key:*99' >/dev/null
  done
}

ADD_JOB="local id = redis.call('incr', KEYS[1] .. 'id')
local options = cmsgpack.unpack(cmsgpack.pack({attempts = 3, name = ARGV[1], tags = {'a', 'b'}}))
redis.call('hmset', KEYS[1] .. id, 'name', options.name, 'options', cjson.encode(options), 'at', 1700000000000 + id, 'delay', 0)
redis.call('xadd', KEYS[1] .. 'events', 'maxlen', '~', 1000, '*', 'event', 'added', 'job', id)
redis.call('lpush', KEYS[2], id)
redis.call('zadd', KEYS[1] .. 'marker', 0, '0')
return id .. ''"
DO_JOB="local id = redis.call('rpoplpush', KEYS[2], KEYS[3])
if not id or redis.call('hexists', KEYS[1] .. 'meta', 'paused') == 1 then return 0 end
local key = KEYS[1] .. id
redis.call('set', key .. ':lock', ARGV[1], 'px', 30000)
redis.call('hincrby', key, 'started', 1)
local job, options = redis.call('hgetall', key), cjson.decode(redis.call('hget', key, 'options'))
redis.call('zrangebyscore', KEYS[1] .. 'delayed', 0, tonumber(id) * 0.5, 'limit', 0, 10)
if redis.call('exists', key) == 1 and redis.call('get', key .. ':lock') == ARGV[1] then redis.call('del', key .. ':lock') end
redis.call('lrem', KEYS[3], -1, id)
redis.call('zadd', KEYS[1] .. 'done', id, id)
redis.call('xadd', KEYS[1] .. 'events', 'maxlen', '~', 1000, '*', 'event', 'done', 'job', id)
redis.call('del', key)
return {job, options.attempts, math.floor(redis.call('llen', KEYS[2]))}"

# jobs_by OPTION...: a job queue of scripts that make up keys under one hash tag, and workers that wait.
jobs_by() {
  local script workers keys=(3 'app:{q}:' 'app:{q}:waiting' 'app:{q}:active')
  for script in "$ADD_JOB" "$DO_JOB"; do
    script=$(cli 0 script load "$script")
    load 10000 "$@" evalsha "$script" "${keys[@]}" "$r"
    redis-benchmark -p "$port" -q -n 2000 -c 1 "$@" evalsha "$script" "${keys[@]}" name >/dev/null
  done
  redis-benchmark -p "$port" -q -n 20000 "$@" brpop 'app:{q}:'{urgent,usual} 5 >/dev/null &
  workers=$!
  redis-benchmark -p "$port" -q -n 20100 -c 10 "$@" lpush 'app:{q}:usual' "$ADD_JOB" >/dev/null
  wait $workers
  redis-benchmark -p "$port" -q -n 2000 -c 4 "$@" bzpopmin 'app:{q}:signal' 5 >/dev/null &
  workers=$!
  redis-benchmark -p "$port" -q -n 2100 -c 1 -r 1000000000 "$@" zadd 'app:{q}:signal' 0 "$r" >/dev/null
  wait $workers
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
  local number value user=(--user app -a secret)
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
  load 30000 "${user[@]}" set "app:{tag}:$r" "$value"
  repeat 30000 'get a&' 'incr b&' 'expire b& 100'
  repeat 10000 multi 'zadd {t}unacked & task&' "hset {t}tasks task& $value" exec multi 'setex result& 100 done' 'publish result& done' exec \
    multi 'zrem {t}unacked task&' 'hdel {t}tasks task&' exec
  jobs_by "${user[@]}"
  listeners
  redis-benchmark -p "$port" -q -n 3000 -k 0 get key >/dev/null 2>&1
  cli 0 config set maxmemory 24mb >/dev/null
  load 50000 "${user[@]}" -r 100000000 set "app:$r" "$value"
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
rarer
bulk
jobs_by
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
for policy in allkeys-random allkeys-lfu volatile-lru; do
  cli 0 config set maxmemory-policy $policy >/dev/null
  cli 0 flushall async >/dev/null
  load 50000 -r 100000000 set "key:$r" "$(printf 'v%.0s' {1..600})" ex 1000
done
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
