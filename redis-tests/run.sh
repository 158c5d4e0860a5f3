#!/usr/bin/env bash
# shellcheck source-path=SCRIPTDIR
# Runs the test suites of Redis 7.0, Redis 8.0 and Valkey 9.1 against a server binary. README.md describes the modes.
#
# usage: redis-tests/run.sh [--all | --quick] [--tls] [--mode MODE[,MODE...]] [--no-skip] [--list] [FILE...]
#        redis-tests/run.sh --job MODE NAME
#   MODE         standalone, nodebug, service, cluster, namespace, proxy, replica, internal, tls, legacy-cluster, sentinel, redis-8.8,
#                redis-8.0, valkey-9.1, or one of the last two with -internal, -cluster or -tls at its end (default: of each, what shows something new)
#   --all        each file and unit in all its modes, with every test. excused.txt names the rest of the suites
#   --quick      only the default files of the modes standalone and cluster
#   --tls        all that can be run with TLS: mode tls, and all units of the two suites of many servers
#   FILE         only these files, such as unit/type/string or valkey-9.1/unit/other, or units, such as 02-failover
#   --no-skip    ignore the skip lists; with EAGLEDB_BIN=redis-server this measures the suite itself
#   --list       print the jobs instead of running them: each file, each run of units, and the check of the lists
#   --job        run one job of the default selection, for the queue of tests/run.sh. TEST_LANE, from 0 to 19, chooses its ports
#   EAGLEDB_BIN  the server binary (default: target/release/eagledb)
#   REDIS_TESTS_PORT  first of the 2000 ports the run may use (default: 10500)
#   REDIS_TESTS_LANES how many files of the modes *-internal and *-cluster run at a time (default: 4, at most 10). Of other files,
#                twice as many do
#
# Every test that no list in skip/ names must pass, and every listed one must still fail. A file also fails if fewer tests have run
# than its list says. Logs are in redis-tests/.work/log. If the suite of Redis 7.0 cannot be fetched, the exit code is 77.
#
# A file or a run of units whose tests have only timed out while waiting runs once more, alone. Any other failure is final. With
# --job the caller repeats it: the exit code is then 75.
set -euo pipefail
binary=${EAGLEDB_BIN:-$(dirname "$0")/../target/release/eagledb}
[[ $binary != */* ]] || binary=$(realpath -s "$binary")
cd "$(dirname "$0")"
# The suites expect Redis's defaults.
export EAGLEDB_DEFAULTS=$'cluster-lossless no\nreplica-serve-before-sync yes\nreplica-accept-data-loss yes\n'"appendonly no${EAGLEDB_DEFAULTS:+$'\n'$EAGLEDB_DEFAULTS}"
file_seconds_max=900
port_base=${REDIS_TESTS_PORT:-10500}
modes=(standalone nodebug service cluster namespace proxy replica internal tls legacy-cluster sentinel)
modes+=(redis-8.8 {redis-8.0,valkey-9.1}{,-internal,-cluster,-tls})
known=" ${modes[*]} " skipping=yes files=() whole=no all=no units_tls=no action=run_all
usage() { sed -n '3,/^set/{/^#/p}' run.sh && exit 2; }
choose_modes() {
  local mode
  IFS=, read -ra modes <<<"$1"
  for mode in "${modes[@]:-}"; do
    [[ $known == *" $mode "* ]] || usage
  done
}
while (($#)); do
  case $1 in
    --mode) choose_modes "${2:-}" && whole=yes && shift ;;
    --quick) modes=(standalone cluster) ;;
    --all) whole=yes all=yes ;;
    --tls) units_tls=yes whole=yes && { ((${#modes[@]} == 1)) || modes=(tls legacy-cluster sentinel); } ;;
    --no-skip) skipping=no ;;
    --list) action=list_jobs ;;
    --job) (($# == 3)) || usage && action=run_for_queue queued=("$2" "$3") && shift 2 ;;
    -*) usage ;;
    redis-8.[08]*/* | valkey-9.1*/*) modes=("${1%%/*}") files+=("${1#*/}") whole=yes ;;
    *) files+=("$1") whole=yes ;;
  esac
  shift
done
source ./servers.sh
source ./verdict.sh
source ./files.sh
source ./later.sh
source ./trees.sh
source ./units.sh
lane_count=${REDIS_TESTS_LANES:-4}
# The directory of the files `totals`, `times`, `again`, `notes` and `failures`.
results=$PWD/.work/log

# prepare: empties the results, and puts Tcl and the tools of Redis 7.0 on the PATH.
prepare() {
  local tcl tools
  mkdir -p "$results" && truncate -s 0 "$results"/{totals,times,again,notes,failures}
  if tcl=$(./peers.sh --tcl) && tools=$(./peers.sh --redis-7.0) && ./peers.sh --suite redis-7.0 >/dev/null; then
    PATH=$tcl:$tools:$PATH
  else
    lacks_suite redis-7.0 1 || return $(($? == 1 ? 1 : 77))
  fi
}

# check_list SERIES: fails if the lists leave out a file or a test of that suite.
check_list() {
  local faults
  # Its modes report a suite that is missing.
  ./peers.sh --suite "$1" &>/dev/null || return 0
  faults=$(tclsh8.6 coverage.tcl "$1" 2>&1) && return 0
  if is_other_patch "$1"; then
    sed 's/^/[differs in this patch release] /' <<<"$faults" >>"$results/notes"
  else
    sed 's/^/FAILED: /' <<<"$faults" >>"$results/failures"
    return 1
  fi
}

# jobs_of MODE: a line for each job, with the mode, the name, the listed number of tests, the usual seconds, and options of the server.
jobs_of() {
  local series
  if [[ $1 == lists ]]; then
    for series in redis-7.0 redis-8.0 valkey-9.1; do
      [[ ${#files[@]} != 0 || $series != redis-7.0 && ${modes[*]} != *"$series"* ]] || echo "lists $series - 0"
    done
  elif [[ -n ${suite_of[$1]-} ]]; then
    runs_of "$1" | sed "s/.*/$1 & - 0/"
  elif [[ -n ${version_of[$1]-}${dialect_of[$1]-} ]]; then
    named_later_files "$1" | sed "s/^/$1 /"
  else
    files_of "$1"
  fi
}

list_jobs() {
  local mode results=$PWD/.work/lanes/list.results
  # This job reports the cause. All others would try to fetch the suite again.
  prepare >&2 || { echo lists redis-7.0 && return; }
  for mode in lists "${modes[@]}"; do
    jobs_of "$mode" | cut -d ' ' -f 1,2
  done
}

# run_job LANE MODE NAME: a lane has 100 of the run's ports, and a directory for a copy of the suite.
run_job() {
  local first_port=$((port_base + 100 * $1)) tree=$PWD/.work/lanes/$1 mode=$2 name=$3 line listed seconds server_options
  # Otherwise Ctrl-C would end only the suite, and the lane would go on.
  trap '[[ -z ${server:-} ]] || stop_server; exit 130' INT
  line=$(jobs_of "$mode" | awk -v name="$name" '$2 == name')
  [[ -n $line ]] || { echo "FAILED: no list has $name in mode $mode" >>"$results/failures" && return 1; }
  read -r _ _ listed seconds server_options <<<"$line"
  if [[ $mode == lists ]]; then
    check_list "$name"
    return
  fi
  ./peers.sh --suite "$(series_of "$mode")" >/dev/null || lacks_suite "$mode" $? || return $(($? == 1))
  make_tree "$mode"
  if [[ -n ${suite_of[$mode]-} ]]; then
    timed "$mode $name" run_units "$mode" "$name"
  else
    timed "$mode $name" run_file "$mode" "$name" "$listed" "$seconds"
  fi
}

# run_for_queue: prints the job's inputs and results as tests/src/bin/runner reads them.
run_for_queue() {
  local lane=${TEST_LANE:-0} status=0 tries_again=yes
  printf '[input] %s\n' redis-tests '<server>'
  results=$PWD/.work/lanes/$lane.results
  prepare >/dev/null && run_job "$lane" "${queued[@]}" || status=$?
  sed 's/^/[note] /' "$results/notes"
  cat "$results/failures"
  [[ ! -s $results/again ]] || return 75
  ! grep -q '^\[skipped\]' "$results/notes" || return 77
  return $status
}

# run_in_lanes COUNT MODE...: runs the jobs of those of the modes that this run has, the longest first.
run_in_lanes() {
  local mode lines lane lanes=() taken
  lines=$(for mode in "${@:2}"; do [[ " lists ${modes[*]} " != *" $mode "* ]] || jobs_of "$mode"; done | sort -s -k 4,4nr)
  [[ -n $lines ]] || return 0
  taken=$(mktemp -d)
  for ((lane = 0; lane < $1; lane++)); do
    run_free_jobs "$lane" "$lines" "$taken" &
    lanes+=($!)
  done
  for lane in "${lanes[@]}"; do
    wait "$lane" || failed=1
  done
  rm -r "$taken"
  repeat_timeouts
}

# run_free_jobs LANE LINES DIRECTORY: runs each job that no other lane has marked as taken in that directory.
run_free_jobs() {
  local mode name status=0
  while read -r mode name _ <&3; do
    mkdir "$3/$mode.${name//\//.}" 2>/dev/null || continue
    run_job "$1" "$mode" "$name" || status=1
  done 3<<<"$2"
  return $status
}

# repeat_timeouts: runs what has only timed out once more, alone, unless the run has failed anyway.
repeat_timeouts() {
  local mode name tries_again=no
  while read -r mode name <&4; do
    if ((failed)); then
      echo "[timed out, and not repeated] $mode $name" >>"$results/notes"
    elif (run_job 0 "$mode" "$name") 4<&-; then
      echo "[passed only by itself] $mode $name" >>"$results/notes"
    else
      failed=1
    fi
  done 4<"$results/again"
  : >"$results/again"
}

run_all() {
  local mode name failed=0 tries_again=yes
  prepare
  if ! command -v "$binary" >/dev/null; then
    echo "FAILED: $binary is no program. Build it, or name another by EAGLEDB_BIN, such as target/debug/eagledb."
    return 1
  fi
  printf '%-18s %-43s %5s %7s %8s %7s\n' mode file ok failed skipped listed
  run_in_lanes $((2 * lane_count)) lists internal tls standalone nodebug service cluster namespace proxy replica "${!version_of[@]}"
  # By themselves: their nodes take each other for failed when the machine is busy. With TLS, the 20 nodes of a run make 380 handshakes
  # at once, and those of several runs take two cores longer than the node timeout.
  run_in_lanes "$([[ $units_tls == yes ]] && echo 1 || echo 5)" "${!suite_of[@]}"
  run_in_lanes "$lane_count" "${!dialect_of[@]}"
  for mode in "${modes[@]}"; do
    awk -v mode="$mode" '$1 == mode { last[$6] = $0 } END {
      for (file in last) { $0 = last[file]; ok += $2; err += $3; skip += $4; ref += $5; files++ }
      printf "%-18s %-43s %5d %7d %8d %7d\n", mode, files + 0 " files", ok, err, skip, ref }' "$results/totals"
  done
  sort -u "$results/notes"
  cat "$results/failures"
  if ((!failed)) && [[ ! -s $results/totals ]]; then
    echo "FAILED: no list has these files in these modes"
    return 1
  fi
  for name in "${files[@]}"; do
    ((failed)) || cut -d ' ' -f 6 "$results/totals" | grep -xF -- "$name" >/dev/null ||
      { echo "FAILED: $name has not run in these modes" && return 1; }
  done
  return $failed
}

"$action"
