#!/usr/bin/env bash
# Runs the pinned part of Redis's own test suite against a server binary: in external mode, as a standalone
# server, as one that refuses DEBUG and protected settings (nodebug), and as a cluster of one node that owns
# all slots; in a namespace, through a node that does not have its keys; and in internal mode, in which the suite starts the
# servers itself, as its own tree's src/redis-server. Mode tls is internal mode with the suite's --tls (tls.txt).
#
# Beside them stand Redis's suites of many servers: of cluster nodes that fail and take over (legacy-cluster), and of
# servers that sentinels watch (sentinel). See units.sh.
#
# usage: redis-tests/run.sh [--all] [--tls] [--mode MODE] [--no-skip] [FILE...]
#   MODE         standalone, nodebug, cluster, namespace, internal, tls, legacy-cluster or sentinel (default: all)
#   --all        each file in all modes, also those in which it repeats what others show (files.txt)
#   --tls        all that can be run with TLS: mode tls, and all units of the two suites of many servers
#   EAGLEDB_BIN  the server binary (default: target/release/eagledb)
#   REDIS_TESTS_PORT  first of the 1500 ports the run may use (default: 10500)
#   FILE         only these files, such as unit/type/string, or units, such as 02-failover
#   --no-skip    ignore the skip lists; with EAGLEDB_BIN=redis-server this measures the suite itself
#
# Every test that is not listed in skip/FILE.txt must pass, and every listed one must still fail:
# a skip that would pass fails the run. A line that begins with '~ ' names a test that is not run by itself: it
# fails only because a skipped one before it did not run, or may pass by chance. 'MODE: ' before a name makes
# the line count in that mode only ('standalone: ' in nodebug too, 'internal: ' in tls). Logs are in redis-tests/.work/log.
set -euo pipefail
cd "$(dirname "$0")"
binary=${EAGLEDB_BIN:-$PWD/../target/release/eagledb}
file_seconds_max=900
port_base=${REDIS_TESTS_PORT:-10500}
modes=(standalone nodebug cluster namespace internal tls legacy-cluster sentinel) skipping=yes files=() whole=no units_tls=no
while (($#)); do
  case $1 in
    --mode) modes=("$2") whole=yes && shift ;;
    --all) whole=yes ;;
    --tls) units_tls=yes whole=yes && { ((${#modes[@]} == 1)) || modes=(tls legacy-cluster sentinel); } ;;
    --no-skip) skipping=no ;;
    -*) sed -n '2,/^set/{/^#/p}' "$(basename "$0")" && exit 2 ;;
    *) files+=("$1") whole=yes ;;
  esac
  shift
done
./fetch.sh
source ./units.sh

# start_server MODE: one fresh server per file, so that a crash costs one file only.
start_server() {
  dir=$(mktemp -d) port=$port_base
  local cluster=no allowed=yes
  [[ $1 == cluster ]] && cluster=yes port=$((port_base + 300))
  [[ $1 == nodebug ]] && allowed=no port=$((port_base + 900))
  : >"$log.server"
  # As a shell reads them: '""' is an empty value.
  local server_args=()
  eval "server_args=($server_options)"
  if [[ $1 == namespace ]]; then
    start_nodes "${server_args[@]}"
    return
  fi
  "$binary" --port "$port" --bind 127.0.0.1 --dir "$dir" --save "" --cluster-enabled $cluster \
    --enable-protected-configs $allowed --enable-debug-command $allowed --enable-module-command $allowed \
    "${server_args[@]}" >"$log.server" 2>&1 &
  server=$!
  # A minute, as the machine may be busy with the other modes.
  for _ in {1..1200}; do
    grep -q 'Ready to accept connections' "$log.server" && break
    sleep 0.05
  done
  if [[ $1 == cluster ]]; then
    redis-cli -p "$port" cluster addslotsrange 0 16383 >/dev/null
    await_cluster "$port"
  fi
}

await_cluster() {
  for _ in {1..1200}; do
    redis-cli -p "$1" cluster info | grep -q cluster_state:ok && break
    sleep 0.05
  done
}

# start_nodes OPTION...: three nodes on which every client lives in a namespace. Its slot is the last one's, and the suite
# talks to the first.
start_nodes() {
  local node addresses=()
  server=
  port=$((port_base + 1200))
  for node in {0..2}; do
    mkdir "$dir/$node"
    "$binary" --port $((port + node)) --bind 127.0.0.1 --dir "$dir/$node" --save "" --cluster-enabled yes \
      --cluster-databases 16 --user-namespaces default=suite --enable-protected-configs yes --enable-debug-command yes \
      "$@" >>"$log.server" 2>&1 &
    server+=" $!"
    addresses+=("127.0.0.1:$((port + node))")
  done
  for _ in {1..1200}; do
    (($(grep -c 'Ready to accept connections' "$log.server") == 3)) && break
    sleep 0.05
  done
  redis-cli --cluster create "${addresses[@]}" --cluster-yes >>"$log.server" 2>&1 || true
  for node in {0..2}; do
    await_cluster $((port + node))
  done
}

stop_server() {
  local process
  for process in $server; do
    kill -9 "$process" 2>/dev/null || echo "the server died" >>"$log"
    wait "$process" 2>/dev/null || true
  done
  rm -rf "$dir"
}

# run_suite MODE FILE LOG OPTION...: one run of one file, its output in LOG.
run_suite() {
  local mode=$1 file=$2 log=$3 options=() tags=-slow
  shift 3
  if [[ $mode == internal || $mode == tls ]]; then
    local port=$((port_base + 600)) ports=145
    # --name value for a server is --config name value for the suite, which writes it to a file as it is.
    read -ra options <<<"${server_options//--/--config }"
    # Half of these ports for each part.
    [[ $part == unit ]] || port=$((port + 145))
    [[ $mode != tls ]] || port=$((port_base + 1130)) ports=69 options+=(--tls)
    (cd "$tree" && TERM=dumb timeout $file_seconds_max ./runtest --clients 1 --single "$file" \
      --durable --timeout 240 --baseport "$port" --portcount $ports \
      "${options[@]}" "$@") >"$log" 2>&1 ||
      echo "runtest ended with $?" >>"$log"
    return
  fi
  [[ $mode == cluster ]] && options=(--cluster-mode)
  [[ $mode == nodebug ]] && tags+=' -needs:debug'
  start_server "$mode"
  (cd "$tree" && TERM=dumb timeout $file_seconds_max ./runtest --host 127.0.0.1 --port "$port" \
    --single "$file" --tags "$tags" --durable --timeout 240 --baseport $((port + 100)) --portcount 90 \
    "${options[@]}" "$@") >"$log" 2>&1 || echo "runtest ended with $?" >>"$log"
  stop_server
}

# report_line MODE FILE PASSED FAILED SKIPPED REFERENCE VERDICT
report_line() {
  printf '%-14s %-30s %5d %7d %8d %7d  %s\n' "$@"
  echo "$1 $3 $4 $5 $6" >>.work/log/totals
}

count() { grep -c "^\[$1\]" "$2" || true; }

# run_file MODE FILE COUNT: prints one line; fails when a test fails or a skip is stale.
run_file() {
  local mode=$1 file=$2 reference=$3
  local log=.work/log/$mode/${file//\//.} skips=() only=() skip stale=0
  if [[ $skipping == yes && -f skip/$file.txt ]]; then
    while IFS= read -r skip; do
      case $skip in
        "$mode: "* | "${mode/nodebug/standalone}: "* | "${mode/tls/internal}: "*) skip=${skip#*: } ;;
        'standalone: '* | 'nodebug: '* | 'cluster: '* | 'namespace: '* | 'internal: '* | 'tls: '*) continue ;;
      esac
      skips+=(--skiptest "${skip#'~ '}")
      [[ $skip == '~ '* ]] || only+=(--only "$skip")
    done < <(grep -v '^#' "skip/$file.txt" | grep .)
  fi
  run_suite "$mode" "$file" "$PWD/$log" "${skips[@]}"
  if ((${#only[@]})); then
    run_suite "$mode" "$file" "$PWD/$log.skipped" "${only[@]}"
    stale=$(count ok "$log.skipped")
  fi
  local ok err skipped verdict=ok
  ok=$(count ok "$log") err=$(count '\(err\|exception\|TIMEOUT\)' "$log") skipped=$(count skip "$log")
  if ((err || stale)) || ! grep -q 'The End' "$log" || grep -q 'the server died' "$log"; then
    verdict=FAILED
  fi
  report_line "$mode" "$file" "$ok" "$err" "$skipped" "$reference" $verdict
  [[ $verdict == ok ]] && return
  grep -A12 '^\[\(err\|exception\|TIMEOUT\)\]' "$log" || tail -5 "$log"
  ((stale == 0)) || sed -n 's/^\[ok\]/stale skip, it passes/p' "$log.skipped"
  return 1
}

# The server under test takes the place of redis-server in the source tree; it must be a real file, as
# the suite looks at the name and the number of the process. The tools are the distribution's.
install_server() {
  local tool
  cp --remove-destination "$(command -v "$binary")" "$1/src/redis-server"
  for tool in redis-cli redis-benchmark redis-check-aof redis-check-rdb; do
    ln -sf "$(command -v $tool)" "$1/src/"
  done
  # A sentinel is a redis-server of that name.
  ln -sf "$(command -v redis-server)" "$1/src/redis-sentinel"
}

# make_certificates TREE: by Redis's own script. It keeps the files that it finds; left to itself it takes a minute for two.
make_certificates() {
  mkdir -p "$1/tests/tls"
  (
    cd "$1"
    [[ -f tests/tls/ca.key ]] || openssl genrsa -out tests/tls/ca.key 2048
    openssl genpkey -genparam -algorithm DH -pkeyopt group:ffdhe2048 -out tests/tls/redis.dh
    bash utils/gen-test-certs.sh
  ) >"$1/tests/tls/log" 2>&1
}

# tls_reference FILE INTERNAL: what files.txt would say of a file in mode tls.
tls_reference() {
  awk -v file="$1" -v other="$2" '$1 == file { own = $2 } END { print own ? own : other == "-" ? "-" : "*" other }' tls.txt
}

# is_named FILE: whether a file is to be run.
is_named() {
  if ((${#files[@]})); then
    [[ " ${files[*]} " == *" ${1#'*'} "* ]]
  else
    [[ $1 != '*'* ]]
  fi
}

# run_mode MODE [PART]: the files of a mode, or those below the folder PART.
run_mode() {
  local mode=$1 part=${2:-} failed=0 file standalone nodebug cluster namespace internal tls reference
  local tree=$PWD/.work/$mode$part
  mkdir -p ".work/log/$mode"
  # Each run has its own tree, as it clears that tree's temporary folder.
  [[ -d $tree ]] || cp -a .work/redis-7.0.15 "$tree"
  [[ $mode != internal && $mode != tls ]] || install_server "$tree"
  [[ $mode != tls ]] || make_certificates "$tree"
  # shellcheck disable=SC2034 # one of them is read by its name
  while read -r file standalone nodebug cluster namespace internal server_options; do
    is_named "$file" || continue
    file=${file#'*'}
    [[ $mode != tls ]] || tls=$(tls_reference "$file" "$internal")
    reference=${!mode}
    [[ $file == "$part"* ]] || continue
    # They are EagleDB's own.
    [[ ${binary##*/} != redis-server ]] || server_options=
    [[ $reference != - ]] || continue
    [[ $reference != '*'* || $whole == yes ]] || continue
    reference=${reference#'*'}
    run_file "$mode" "$file" "$reference" || failed=1
  done < <(grep -v '^#' files.txt)
  return $failed
}

printf '%-14s %-30s %5s %7s %8s %7s\n' mode file ok failed skipped 7.0.15
mkdir -p .work/log && : >.work/log/totals
jobs=() failed=0
await() {
  local job
  for job in "${jobs[@]}"; do
    wait "$job" || failed=1
  done
  jobs=()
}
for mode in "${modes[@]}"; do
  [[ -z ${suite_of[$mode]-} ]] || continue
  # The longest one as two.
  parts=('')
  [[ $mode != internal ]] || parts=(unit integration)
  for part in "${parts[@]}"; do
    run_mode "$mode" "$part" &
    jobs+=($!)
  done
done
await
# By themselves: their nodes take each other for failed when the machine is busy.
for mode in "${modes[@]}"; do
  [[ -n ${suite_of[$mode]-} ]] || continue
  for run in $(runs_of "$mode"); do
    { run_units "$mode" "$run" || { echo "$mode: once more, as a busy machine may be the cause" && run_units "$mode" "$run"; }; } &
    jobs+=($!)
  done
done
await
for mode in "${modes[@]}"; do
  awk -v mode="$mode" '$1 == mode { ok += $2; err += $3; skip += $4; ref += $5; files++ } END {
    printf "%-14s %-30s %5d %7d %8d %7d\n", mode, files " files", ok, err, skip, ref }' .work/log/totals
done
exit $failed
