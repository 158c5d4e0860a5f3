# Sourced by run.sh: the modes of Redis 8.0 and Valkey 9.1 in which each file starts its own servers, as copies of the binary.

# The dialect of each mode. It also names the suite (later.sh).
declare -A dialect_of=(
  [redis-8.0-internal]=redis-8.0 [redis-8.0-cluster]=redis-8.0 [valkey-9.1-internal]=valkey-9.1 [valkey-9.1-cluster]=valkey-9.1
  [redis-8.0-tls]=redis-8.0 [valkey-9.1-tls]=valkey-9.1
)
# The files mostly wait, so several run at a time. Each lane has 100 of the run's ports.
lane_count=${REDIS_TESTS_LANES:-4}

# run_suite_in_lane MODE FILE LOG OPTION...: one run of one file in the tree and on the ports of its lane.
run_suite_in_lane() {
  local file=$2 log=$3 options=()
  local -x PING_INTERVAL_MS=100 NODE_TIMEOUT_MS=3000
  [[ ! $server_options =~ --cluster-ping-interval\ ([0-9]+) ]] || PING_INTERVAL_MS=${BASH_REMATCH[1]}
  [[ ! $server_options =~ --cluster-node-timeout\ ([0-9]+) ]] || NODE_TIMEOUT_MS=${BASH_REMATCH[1]}
  is_reference || read -ra options <<<"--config dialect ${dialect_of[$1]} ${server_options//--/--config }"
  [[ $1 != *-tls ]] || options+=(--tls)
  shift 3
  # The suite itself listens on one of the 32 ports before those of its servers.
  (cd "$tree" && TERM=dumb timeout "$seconds_max" ./runtest --clients 1 --single "$file" --durable --timeout $((seconds_max - 300)) \
    --dont-clean --baseport $((port_base + 100 * lane + 32)) --portcount 68 "${options[@]}" "$@") >"$log" 2>&1 ||
    echo "runtest ended with $?" >>"$log"
  tail -v -n 2000 "$tree"/tests/tmp/server*/std{out,err} >"$log.server" 2>/dev/null || true
  rm -rf "$tree"/tests/tmp/*
}

# make_lane_tree MODE: a copy of the suite in $tree, with the binary as its server and the tools of the suite's own version.
make_lane_tree() {
  local source=.work/fetched/suite/${dialect_of[$1]} name=${1%%-*}
  rm -rf "$tree" && mkdir -p "$tree/src"
  cp -a "$source"/{runtest,tests,utils} "$tree"
  ln -s "$PWD/.work/$1/server" "$tree/src/$name-server"
  ln -s "$PWD/.work/fetched/programs/${dialect_of[$1]}/bin/$name"-{cli,benchmark,check-aof,check-rdb} "$tree/src/"
  extend_suite "$tree"
  [[ $1 != *-tls ]] || make_certificates "$tree"
  # These two defaults of start_cluster would override the options in the list.
  # shellcheck disable=SC2016 # variables of Tcl
  sed -i -e 's/cluster-ping-interval 100 /cluster-ping-interval $::env(PING_INTERVAL_MS) /' \
    -e 's/cluster-node-timeout 3000/cluster-node-timeout $::env(NODE_TIMEOUT_MS)/' "$tree/tests/support/cluster_util.tcl"
  # The first key of a database allocates its root array, which exceeds this test's room of 100 KB. The test begins with FLUSHALL.
  sed -i '/test "maxmemory - is the memory limit honoured/a r config set maxmemory 0; r set first 1' "$tree/tests/unit/maxmemory.tcl"
}

# run_free_files MODE LANE LINES: runs each file of LINES that no other lane has taken.
run_free_files() {
  local mode=$1 lane=$2 tree=$PWD/.work/$1/$2 failed=0 file passed seconds seconds_max server_options
  make_lane_tree "$mode"
  while read -r file passed seconds server_options <&3; do
    seconds_max=$((5 * seconds > file_seconds_max ? 5 * seconds : file_seconds_max))
    mkdir ".work/$mode/taken/${file//\//.}" 2>/dev/null || continue
    timed "$mode $file" run_file "$mode" "$file" "$passed" || failed=1
  done 3<<<"$3"
  return $failed
}

# run_in_lanes MODE
run_in_lanes() {
  local mode=$1 failed=0 jobs=() lines lane
  lines=$(named_later_files "$mode")
  [[ -n $lines ]] || return 0
  fetch_later "$mode" "${dialect_of[$mode]}" || return $(($? == 1))
  rm -rf ".work/$mode" && mkdir -p ".work/$mode/taken" ".work/log/$mode"
  # A copy, so that a build during the run does not change the server under test.
  cp "$(command -v "$binary")" ".work/$mode/server"
  # The longest files go first.
  lines=$(sort -k 3,3nr <<<"$lines")
  for ((lane = 0; lane < lane_count; lane++)); do
    run_free_files "$mode" "$lane" "$lines" &
    jobs+=($!)
  done
  await
  return $failed
}
