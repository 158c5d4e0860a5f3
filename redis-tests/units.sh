# Sourced by run.sh: Redis's two suites of many servers. A run starts its servers once; each unit goes on with those that the
# one before it left. units.txt says which units share a run.

declare -A suite_of=([legacy-cluster]=cluster [sentinel]=sentinel)
# What the servers of a run are told besides, with '|' between lines:
# - a short log of changes: units change so much that a replica should need a snapshot, and wait for that. By default it
#   would need none;
# - no pool: the unit waits for a server that loads its data for long after a restart. It stops that server right after
#   BGSAVE, so the server saves as it ends;
# - lossless failover, EagleDB's default. The units of the other runs need a killed primary to go unnoticed for a while.
declare -A directive_of=([0]='pool-log-size 64kb' [1]='cluster-lossless auto' [2]='pool-log-size 64kb' [4]='pool-path ""|shutdown-on-sigterm save')
# For all units of one run. Those of the standard run take less than five minutes, and all take 22 on two busy cores.
units_seconds_max=1200
[[ $whole == no ]] || units_seconds_max=2700

# runs_of MODE: the runs of a mode that have units to be run.
runs_of() {
  selected_units "$1" | awk '{ print $2 }' | sort -u
}

# selected_units MODE: their lines in units.txt. A run without arguments takes only those marked '+'.
selected_units() {
  local mode run standard unit checks
  while read -r mode run standard unit checks; do
    [[ $mode == "$1" ]] || continue
    if ((${#files[@]})); then
      [[ " ${files[*]} " == *" $unit "* ]] || continue
    elif [[ $whole == no && $standard == - ]]; then
      continue
    fi
    echo "$mode $run $standard $unit $checks"
  done < <(grep -v '^#' units.txt)
}

# run_units MODE RUN: one run of the suite, then a line for each unit.
run_units() {
  local mode=$1 run=$2 single=() units failed=0 unit reference
  local suite=${suite_of[$mode]} log=$PWD/.work/log/$mode-$run
  mkdir -p .work/log
  prepare_instances "$tree" "$run"
  units=$(selected_units "$mode" | awk -v run="$run" '$2 == run { print $4, $5 }')
  while read -r unit _; do
    single+=(--single "/$unit.tcl")
  done <<<"$units"
  if [[ $units_tls == yes ]]; then
    make_certificates "$tree"
    single+=(--tls)
  fi
  run_in_tree $units_seconds_max "./runtest-$suite" "${single[@]}" >"$log" 2>&1 || echo "the suite ended with $?" >>"$log"
  while read -r unit reference; do
    report_unit "$mode" "$unit" "$reference" "$log" || failed=1
  done <<<"$units"
  # Reports of crashes come after the last unit.
  grep -q '^GOOD! No errors' "$log" || failed=1
  ((failed)) || return 0
  # A suite that has not come to its count of failures has met something worse.
  if [[ $tries_again == yes ]] && grep -q '^WARNING .* test(s) failed' "$log" && has_only_timed_out "$log"; then
    cp "$log" "$log.first"
    echo "$mode $run" >>"$results/again"
    return 0
  fi
  note_failure "$mode, run $run" "$log"
  return 1
}

# prepare_instances TREE RUN: the suite has no options for ports, nor for what servers take and sentinels do not.
prepare_instances() {
  local first=$first_port directive=${directive_of[$2]-}
  # They are EagleDB's own.
  ! is_reference || directive=
  # The search for leaked descriptors tests only Redis's Sentinel, and fails the run if a sentinel is killed during it.
  sed -e 's/^set ::leaked_fds_file .*/set ::leaked_fds_file ""/' \
    -e "s/^set ::redis_base_port .*/set ::redis_base_port $first/" \
    -e "s/^set ::sentinel_base_port .*/set ::sentinel_base_port $((first + 40))/" \
    -e 's/^set ::redis_port_count .*/set ::redis_port_count 40/' \
    -e "/puts \$cfg \"logfile log.txt\"/a puts \$cfg {bind 127.0.0.1}; if {\$type eq {redis}} {puts \$cfg [join [split {$directive} |] [format %c 10]]}" \
    .work/fetched/suite/redis-7.0/tests/instances.tcl >"$1/tests/instances.tcl"
  # Sentinels are told of a primary that is not there.
  sed "s/^\(sentinel monitor setmaster\) .*/\1 127.0.0.1 $((first + 59)) 2/" \
    .work/fetched/suite/redis-7.0/tests/sentinel/tests/includes/sentinel.conf >"$1/tests/sentinel/tests/includes/sentinel.conf"
  # Sentinels must fail over within the 15 seconds that a restarted primary loads. They all see the restart at the same moment, so
  # their votes may split, and the next election is 20 seconds later: only the first sentinel gets a quorum that it can reach. They see
  # the restart in INFO, which they ask for every 10 seconds unless an earlier unit has shortened that.
  # shellcheck disable=SC2016 # a variable of Tcl
  sed '/sentinel debug ping-period/a S $id sentinel debug info-period 1000; if {$id} {S $id sentinel set mymaster quorum 6}' \
    .work/fetched/suite/redis-7.0/tests/sentinel/tests/12-master-reboot.tcl >"$1/tests/sentinel/tests/12-master-reboot.tcl"
}

# report_unit MODE UNIT REFERENCE LOG: prints one line; fails when a check fails.
report_unit() {
  local ok err verdict=ok part=$4.$2
  awk -v unit="Testing unit: $2.tcl" '/^Testing unit: / { on = $0 == unit } /^Cleaning up/ { on = 0 } on' "$4" >"$part"
  ok=$(grep -c 'OK$' "$part" || true)
  err=$(grep -c '> .*FAILED: ' "$part" || true)
  # After a failure the rest of the unit is left out; an error outside of any check ends it too.
  if grep -q 'FAILED: ' "$part"; then
    verdict=FAILED
  elif ! is_enough "$ok" "$3"; then
    verdict=FAILED
    echo "FAILED: $1 $2: $ok checks have passed, and units.txt says $3" >>"$4"
  fi
  report_line "$1" "$2" "$ok" "$err" 0 "$3" $verdict
  [[ $verdict == ok ]] && return
  grep -A12 'FAILED: ' "$part" || tail -5 "$part"
  return 1
}
