# Sourced by run.sh: runs the files of a suite, one at a time, and judges each.

# run_in_tree SECONDS COMMAND...: runs a suite with a time limit. `timeout` makes a process group, which Ctrl-C does not reach by itself.
run_in_tree() (
  cd "$tree" || exit
  TERM=dumb timeout "$@" &
  trap 'kill -KILL -- $! -$!; exit 130' INT TERM HUP
  wait $!
)

# run_suite MODE FILE LOG OPTION...: one run of one file, its output in LOG.
run_suite() {
  local mode=$1 file=$2 log=$3 options=() tags=-slow
  if starts_own_servers "$mode"; then
    run_suite_with_own_servers "$@"
    return
  fi
  shift 3
  [[ $mode == cluster ]] && options=(--cluster-mode)
  [[ $mode == nodebug ]] && tags+=' -needs:debug'
  if [[ $mode == proxy || $mode == replica ]]; then
    # DEBUG, CONFIG and SYNC concern the node that the suite talks to, and the keys are at the other one.
    tags+=' -needs:debug -needs:repl -needs:config-maxmemory -needs:config-resetstat -needs:save'
    options=(--ignore-encoding --ignore-digest)
    # These tests have patterns, which a cluster refuses.
    [[ $file != unit/sort ]] || tags+=' -cluster:skip'
  fi
  if ! start_server "$mode"; then
    stop_server
    echo "the server died or hung at its start. Its log says:" >"$log"
    { grep -m 1 'Failed listening' "$log.server" || tail -n 1 "$log.server"; } >>"$log"
    return
  fi
  run_in_tree $file_seconds_max ./runtest --host 127.0.0.1 --port "$port" \
    --single "$file" --tags "$tags" --durable --timeout 600 --baseport $((port + 40)) --portcount 20 \
    "${options[@]}" "$@" >"$log" 2>&1 || echo "runtest ended with $?" >>"$log"
  stop_server
}

starts_own_servers() { [[ $1 == internal || $1 == tls || -n ${dialect_of[$1]-} ]]; }

# run_suite_with_own_servers MODE FILE LOG OPTION...
run_suite_with_own_servers() {
  local file=$2 log=$3 options=()
  local -x PING_INTERVAL_MS=100 NODE_TIMEOUT_MS=3000
  [[ ! $server_options =~ --cluster-ping-interval\ ([0-9]+) ]] || PING_INTERVAL_MS=${BASH_REMATCH[1]}
  [[ ! $server_options =~ --cluster-node-timeout\ ([0-9]+) ]] || NODE_TIMEOUT_MS=${BASH_REMATCH[1]}
  # --name value for a server is --config name value for the suite, which writes it to a file as it is.
  read -ra options <<<"${server_options//--/--config }"
  [[ $1 != *tls ]] || options+=(--tls)
  [[ -z ${dialect_of[$1]-} ]] || options+=(--dont-clean)
  shift 3
  # The suite itself listens on one of the 32 ports before those of its servers.
  run_in_tree "$seconds_max" ./runtest --clients 1 --single "$file" --durable --timeout $((seconds_max - 300)) \
    --baseport $((first_port + 32)) --portcount 68 "${options[@]}" "$@" >"$log" 2>&1 || echo "runtest ended with $?" >>"$log"
  tail -v -n 2000 "$tree"/tests/tmp/server*/std{out,err} >"$log.server" 2>/dev/null || true
  rm -rf "$tree"/tests/tmp/*
}

# report_line MODE FILE PASSED FAILED SKIPPED REFERENCE VERDICT
report_line() {
  printf '%-18s %-43s %5d %7d %8d %7s  %s\n' "$@"
  echo "$1 $3 $4 $5 ${6#'~'} $2" >>"$results/totals"
}

# count KIND LOG. Valkey's suite reports the start of each cluster like a test that has passed. Some tests print their progress as
# dots, letters or words before the result.
count() { grep -v '^\[ok\]: Setup start_cluster' "$2" | grep -c "^[.A-Za-z ]*\[$1\]" || true; }

# long_tests MODE FILE: the tests that this run leaves to --all (long.txt).
long_tests() {
  [[ $whole == yes ]] || sed -n "s|^$1 $2 ||p" long.txt
}

# timed NAME COMMAND...: notes in the file `times` how many seconds it takes, of the processor and by the clock.
timed() {
  local TIMEFORMAT="%1U %1S %1R $1"
  shift
  { time "$@" 2>&4; } 4>&2 2>>"$results/times"
}

# skip_lines LIST: the lines of a list in skip/, if it exists, and of the lists that it includes.
skip_lines() {
  local line
  [[ -f skip/$1 ]] || return 0
  while IFS= read -r line; do
    case $line in
      '#'* | '') ;;
      'include: '*) skip_lines "${line#*: }" ;;
      *) printf '%s\n' "$line" ;;
    esac
  done <"skip/$1"
}

# skipped_tests MODE FILE: those of the file's lines that count in this mode. A later suite has one list for its external, internal
# and TLS modes.
skipped_tests() {
  local line like=$1 list=$2.txt
  [[ -z ${version_of[$1]-}${dialect_of[$1]-} ]] || list=${1%-internal}/$list
  list=${list/-tls\//\/}
  case $1 in
    nodebug | service) like=standalone ;;
    replica) like=proxy ;;
    tls | *-internal | *-tls) like=internal ;;
  esac
  skip_lines "$list" | while IFS= read -r line; do
    case $line in
      "$1: "* | "$like: "*) printf '%s\n' "${line#*: }" ;;
      'forwarded: '*) ! is_forwarding "$1" || printf '%s\n' "${line#*: }" ;;
      'standalone: '* | 'nodebug: '* | 'service: '* | 'cluster: '* | 'namespace: '* | 'proxy: '* | 'replica: '* | 'internal: '* | 'tls: '*) ;;
      *) printf '%s\n' "$line" ;;
    esac
  done
}

# count_listed MODE FILE LOG: the number to compare with the file's list. The lists of 7.0 count the tests that Redis passes, and so
# include all skipped ones. The others count those that EagleDB passes, and so include only the long ones.
count_listed() {
  local name total
  total=$(count ok "$3")
  if [[ -z ${version_of[$1]-}${dialect_of[$1]-} ]]; then
    ((total += $(count skip "$3")))
  else
    while IFS= read -r name; do
      case $name in
        /*) ((total += $(grep -Ec "^\[skip\]: .*(${name#/})" "$3"))) ;;
        *) ((total += $(grep -Fxc "[skip]: $name" "$3"))) ;;
      esac
    done < <(long_tests "$1" "$2")
  fi
  echo "$total"
}

# run_file MODE FILE COUNT SECONDS: prints one line; fails when a test fails, a skip is stale, or too few tests have run.
run_file() {
  local mode=$1 file=$2 reference=$3 seconds_max=$((5 * ${4/-/0}))
  ((seconds_max > file_seconds_max)) || seconds_max=$file_seconds_max
  local log=.work/log/$mode/${file//\//.} skips=() only=() skip long stale=0
  mkdir -p ".work/log/$mode"
  [[ -z ${version_of[$mode]-}${dialect_of[$mode]-} ]] || server_options="--dialect $(series_of "$mode") $server_options"
  # They are EagleDB's own.
  ! is_reference || server_options=
  long=$(long_tests "$mode" "$file")
  while IFS= read -r skip; do
    [[ -z $skip ]] || skips+=(--skiptest "$skip")
  done <<<"$long"
  if [[ $skipping == yes ]]; then
    while IFS= read -r skip; do
      skips+=(--skiptest "${skip#'~ '}")
      [[ $skip == '~ '* ]] || grep -qxF -- "$skip" <<<"$long" || only+=(--only "$skip")
    done < <(skipped_tests "$mode" "$file")
  fi
  run_suite "$mode" "$file" "$PWD/$log" "${skips[@]}"
  if ((${#only[@]})); then
    run_suite "$mode" "$file" "$PWD/$log.skipped" "${only[@]}"
    stale=$(count ok "$log.skipped")
  fi
  local ok err skipped counted verdict=ok
  counted=$(count_listed "$mode" "$file" "$log")
  ok=$(count ok "$log") err=$(count '\(err\|exception\|TIMEOUT\)' "$log") skipped=$(count skip "$log")
  if ! grep -q 'The End' "$log" || grep -Esq ' panicked at |the server died' "$log" "$log.server"; then
    verdict=FAILED
  elif ((err || stale)); then
    # Another patch release may have new tests. Their failures are named, as long as the listed number of tests passes.
    if is_other_patch "$mode" && is_enough "$counted" "$reference"; then
      failures_in "$log" | cut -f 1 | sed "s|^|[new in this patch release] $mode |" >>"$results/notes"
    else
      verdict=FAILED
    fi
  elif ! is_enough "$counted" "$reference"; then
    # An earlier patch release may have fewer tests, and some tests run only on x86-64.
    if ((counted)) && { is_other_patch "$mode" || [[ $HOSTTYPE != x86_64 ]]; }; then
      echo "[fewer tests than listed] $mode $file: $counted of $reference" >>"$results/notes"
    else
      echo "FAILED: the file has $counted tests, and its list says $reference" >>"$log"
      verdict=FAILED
    fi
  fi
  report_line "$mode" "$file" "$ok" "$err" "$skipped" "$reference" $verdict
  [[ $verdict == ok ]] && return
  grep -A12 '^\[\(err\|exception\|TIMEOUT\)\]' "$log" || tail -5 "$log"
  if ((stale)); then
    sed -n "/Setup start_cluster/d; s|^\[ok\]|FAILED: $mode $file: stale skip, it passes|p" "$log.skipped" | tee -a "$results/failures"
  elif [[ $tries_again == yes ]] && has_only_timed_out "$log" "$log.server"; then
    cp "$log" "$log.first"
    echo "$mode $file" >>"$results/again"
    return 0
  else
    note_failure "$mode $file" "$log" "$log.server"
  fi
  return 1
}

# tls_reference FILE INTERNAL: what files.txt would say of a file in mode tls. The suite leaves out some tests with TLS.
tls_reference() {
  awk -v file="$1" -v other="${2//[*~]/}" '$1 == file { own = $2 } END { print own ? own : other == "-" ? "-" : "*~" other }' tls.txt
}

# listed_in LIST FILE: the number of tests that a list has for a file, or '-'.
listed_in() { awk -v file="$2" '$1 == file { own = $2 } END { print own ? own : "-" }' "$1"; }

# is_named FILE: whether a file is to be run.
is_named() {
  if ((${#files[@]})); then
    [[ " ${files[*]} " == *" ${1#'*'} "* ]]
  else
    [[ $1 != '*'* || $all == yes ]]
  fi
}

# files_of MODE: the jobs of a mode of the suite of 7.0, in the form of jobs_of.
files_of() {
  local mode=$1 file standalone nodebug service cluster namespace internal tls proxy replica reference server_options
  # shellcheck disable=SC2034 # one of them is read by its name
  while read -r file standalone nodebug cluster namespace internal server_options; do
    is_named "$file" || continue
    file=${file#'*'}
    [[ $mode != tls ]] || tls=$(tls_reference "$file" "$internal")
    [[ $mode != proxy && $mode != replica ]] || { proxy=$(listed_in forwarding.txt "$file") && replica=$proxy; }
    # These two have SWAPDB, and commands on several slots.
    case $file:$standalone in
      *:-) service=- ;;
      unit/keyspace:* | unit/multi:*) service=${standalone#'*'} ;;
      *) service="*${standalone#'*'}" ;;
    esac
    reference=${!mode}
    [[ $reference != - ]] || continue
    [[ $reference != '*'* || $whole == yes ]] || continue
    echo "$mode $file ${reference#'*'} 0 $server_options"
  done < <(grep -v '^#' files.txt)
}
