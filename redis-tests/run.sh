#!/usr/bin/env bash
# shellcheck source-path=SCRIPTDIR
# Runs the test suites of Redis 7.0, Redis 8.0 and Valkey 9.1 against a server binary. README.md describes the modes.
#
# usage: redis-tests/run.sh [--all | --quick] [--tls] [--mode MODE] [--no-skip] [FILE...]
#   MODE         standalone, nodebug, service, cluster, namespace, proxy, replica, internal, tls, legacy-cluster, sentinel, redis-8.8,
#                redis-8.0, valkey-9.1, or one of the last two with -internal, -cluster or -tls at its end (default: of each, what shows something new)
#   --all        each file and unit in all its modes, with every test. excused.txt names the rest of the suites
#   --quick      only the default files of the modes standalone and cluster
#   --tls        all that can be run with TLS: mode tls, and all units of the two suites of many servers
#   FILE         only these files, such as unit/type/string or valkey-9.1/unit/other, or units, such as 02-failover
#   --no-skip    ignore the skip lists; with EAGLEDB_BIN=redis-server this measures the suite itself
#   EAGLEDB_BIN  the server binary (default: target/release/eagledb)
#   REDIS_TESTS_PORT  first of the 1500 ports the run may use (default: 10500)
#   REDIS_TESTS_LANES how many files of the modes *-internal and *-cluster run at a time (default: 4, at most 15)
#   REDIS_TESTS_INPUTS a digest of the sources: files and units that have passed with the same one do not run again
#
# Every test that no list in skip/ names must pass, and every listed one must still fail. A file also fails if fewer tests have run
# than its list says. Logs are in redis-tests/.work/log. If nothing ran, the exit code is 77 for suites that could not be fetched,
# and 76 for files that had passed with the same inputs.
#
# A file or a run of units whose tests have only timed out while waiting runs once more, alone. Any other failure is final.
set -euo pipefail
binary=${EAGLEDB_BIN:-$(dirname "$0")/../target/release/eagledb}
[[ $binary != */* ]] || binary=$(realpath -s "$binary")
cd "$(dirname "$0")"
file_seconds_max=900
port_base=${REDIS_TESTS_PORT:-10500}
modes=(standalone nodebug service cluster namespace proxy replica internal tls legacy-cluster sentinel)
modes+=(redis-8.8 {redis-8.0,valkey-9.1}{,-internal,-cluster,-tls})
known=" ${modes[*]} " skipping=yes files=() whole=no all=no units_tls=no
usage() { sed -n '3,/^set/{/^#/p}' run.sh && exit 2; }
while (($#)); do
  case $1 in
    --mode) [[ $known == *" ${2:-} "* ]] || usage && modes=("$2") whole=yes && shift ;;
    --quick) modes=(standalone cluster) ;;
    --all) whole=yes all=yes ;;
    --tls) units_tls=yes whole=yes && { ((${#modes[@]} == 1)) || modes=(tls legacy-cluster sentinel); } ;;
    --no-skip) skipping=no ;;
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
source ./lanes.sh
source ./units.sh
mkdir -p .work/log && truncate -s 0 .work/log/{totals,times,again,notes,failures}
[[ $(head -n 1 .work/passed 2>/dev/null) == "${REDIS_TESTS_INPUTS:-none}" ]] || echo "${REDIS_TESTS_INPUTS:-}" >.work/passed
if tcl=$(./peers.sh --tcl) && tools=$(./peers.sh --redis-7.0) && ./peers.sh --suite redis-7.0 >/dev/null; then
  PATH=$tcl:$tools:$PATH
else
  lacks_suite redis-7.0 1 || exit $(($? == 1 ? 1 : 77))
fi

# check_lists: fails if the lists leave out a file or a test of a suite that this run uses.
check_lists() {
  local series faults status=0
  for series in redis-7.0 redis-8.0 valkey-9.1; do
    [[ $series == redis-7.0 || ${modes[*]} == *"$series"* ]] || continue
    # Its modes report a suite that is missing.
    ./peers.sh --suite "$series" &>/dev/null || continue
    faults=$(tclsh8.6 coverage.tcl "$series" 2>&1) && continue
    if is_other_patch "$series"; then
      sed 's/^/[differs in this patch release] /' <<<"$faults" >>.work/log/notes
    else
      sed 's/^/FAILED: /' <<<"$faults" >>.work/log/failures
      status=1
    fi
  done
  return $status
}

# What runs at the same time, as MODE or MODE:PART. The short modes share lanes: more at once would only slow the long ones down.
lanes=(internal:{0..3} 'standalone proxy replica redis-8.8' 'cluster namespace service' 'nodebug tls redis-8.0 valkey-9.1')
[[ $whole == no ]] || lanes=(internal:{0..3} standalone 'nodebug service' cluster namespace 'proxy replica' 'tls redis-8.8' 'redis-8.0 valkey-9.1')

run_lane() {
  local step mode failed=0
  for step in $1; do
    mode=${step%:*}
    [[ " ${modes[*]} " == *" $mode "* ]] || continue
    if [[ -n ${version_of[$mode]-} ]]; then
      run_later "$mode" || failed=1
    else
      run_mode "$mode" "${step:${#mode}+1}" || failed=1
    fi
  done
  return $failed
}

await() {
  local job
  for job in "${jobs[@]}"; do
    wait "$job" || failed=1
  done
  jobs=()
}

# repeat_timeouts: runs what has only timed out once more, alone, unless the run has failed anyway.
repeat_timeouts() {
  local mode name tries_again=no
  while read -r mode name <&4; do
    if ((failed)); then
      echo "[timed out, and not repeated] $mode $name" >>.work/log/notes
    elif (repeat "$mode" "$name") 4<&-; then
      echo "[passed only by itself] $mode $name" >>.work/log/notes
    else
      failed=1
    fi
  done 4<.work/log/again
  : >.work/log/again
}

# repeat MODE FILE|RUN
repeat() {
  if [[ -n ${suite_of[$1]-} ]]; then
    run_units "$1" "$2"
  elif [[ -n ${dialect_of[$1]-} ]]; then
    files=("$2")
    run_in_lanes "$1"
  else
    files=("$2")
    run_lane "$1"
  fi
}

printf '%-18s %-43s %5s %7s %8s %7s\n' mode file ok failed skipped listed
jobs=() failed=0 tries_again=yes
((${#files[@]})) || check_lists || failed=1
for lane in "${lanes[@]}"; do
  run_lane "$lane" &
  jobs+=($!)
done
await
repeat_timeouts
# By themselves: their nodes take each other for failed when the machine is busy.
for mode in "${modes[@]}"; do
  [[ -n ${suite_of[$mode]-} ]] || continue
  for run in $(runs_of "$mode"); do
    timed "$mode $run" run_units "$mode" "$run" &
    jobs+=($!)
    # The 20 nodes of a run make 380 handshakes at once. Those of several runs take two cores longer than the node timeout.
    [[ $units_tls == no ]] || await
  done
done
await
repeat_timeouts
for mode in "${modes[@]}"; do
  [[ -z ${dialect_of[$mode]-} ]] || run_in_lanes "$mode" || failed=1
done
repeat_timeouts
for mode in "${modes[@]}"; do
  awk -v mode="$mode" '$1 == mode { last[$6] = $0 } END {
    for (file in last) { $0 = last[file]; ok += $2; err += $3; skip += $4; ref += $5; files++ }
    printf "%-18s %-43s %5d %7d %8d %7d\n", mode, files + 0 " files", ok, err, skip, ref }' .work/log/totals
done
cat .work/log/{notes,failures}
if ((!failed)) && [[ ! -s .work/log/totals ]]; then
  [[ -z ${REDIS_TESTS_INPUTS:-} ]] || exit 76
  echo "FAILED: no list has these files in these modes"
  exit 1
fi
exit $failed
