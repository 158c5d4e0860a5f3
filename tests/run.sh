#!/usr/bin/env bash
# Runs tests. It needs no root, installs nothing, and leaves nothing outside the checkout and the caches of cargo and pip.
#
#   tests/run.sh            the quick set: the phase code, an integration test of each module, and a part of Redis's suite
#   tests/run.sh all        everything that a change has to pass. tests/setup.sh installs its tools; some tests need root
#   tests/run.sh one NAME   the integration tests whose name, as in module::function, has NAME. Options such as --nocapture may follow
#   tests/run.sh repeat TIMES PATTERN [PHASE...]
#                           looks for tests that fail by chance: runs each test whose name matches the regular expression that many
#                           times. A timeout is final. The phases are code, unit, simulation or integration, which is the default
#   tests/run.sh record     saves the latest time of each job in tests/cases/times, by which later runs are scheduled
#   tests/run.sh PHASE...   whole phases:
#     format         rustfmt
#     scripts        shellcheck, ruff and mypy
#     dependencies   their licences and sources (.ci/deny.toml)
#     build          the server, in the dev profile
#     code           rules for the source files
#     unit           unit and property tests of the crates
#     integration    real processes and clients against the binary (tests/tests, eagle-server/tests)
#     redis          the pinned parts of the suites of Redis and Valkey (redis-tests/run.sh)
#     simulation     clusters of a hundred nodes and more, on a simulated network
#     loom           the lock-free protocols, every interleaving up to LOOM_MAX_PREEMPTIONS
#     lints          clippy, with warnings denied
#     docs           rustdoc, with warnings denied
#
# After one build, the jobs of all phases run from one queue. A run goes on after a failure, and ends with all failures. A job that
# has passed on the same inputs does not run again, unless the first argument is --again. Logs and times are in target/tests.
#
#   EAGLEDB_BIN           the binary under test; by default the workspace's own is built
#   EAGLEDB_PRESET        none, durable or cache, for the tests that otherwise take these in turn
#   EAGLEDB_TEST_THREADS  the largest number of jobs that run at the same time (default and limit: 20; for `one`, 10)
#   EAGLEDB_OPENSSL       yes builds TLS and buckets, and runs their tests. The default is yes for `all`, in a build directory that
#                         `all` has used, and with EAGLEDB_BIN
set -euo pipefail
fail() { echo "$1" >&2 && exit 1; }
# Before anything that needs Linux or its version of bash.
"$(dirname "$0")/setup.sh" --check build
[[ ${EAGLEDB_BIN:-} != */* ]] || EAGLEDB_BIN=$(realpath --canonicalize-missing "$EAGLEDB_BIN")
cd "$(dirname "$0")/.."
given_binary=${EAGLEDB_BIN:-}
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
report=$target/tests
# redis-tests/run.sh has ports for this many jobs.
lanes_max=20
[[ ${EAGLEDB_TEST_THREADS:-1} =~ ^[1-9][0-9]*$ ]] || fail "EAGLEDB_TEST_THREADS must be a number above 0."
lanes=$((${EAGLEDB_TEST_THREADS:-lanes_max} < lanes_max ? ${EAGLEDB_TEST_THREADS:-lanes_max} : lanes_max))
export EAGLEDB_BIN=${given_binary:-$target/debug/eagledb}
# Property tests try the same cases in each run. Plain `cargo test` looks for new ones.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}

declare -A targets_of=(
  [code]='--test code'
  [unit]='--lib --bin runner --test text_golden'
  [integration]='--test commands --test cluster --test durability --test linked'
  [simulation]='--test cluster_sim'
)
# The phases of tests/checks.sh.
checks=(format scripts dependencies loom lints docs)

# compiling CARGO_ARGUMENT...: cargo, with less optimisation for the test programs.
compiling() {
  env "EAGLEDB_RUSTC_WRAPPER=${RUSTC_WRAPPER:-}" "RUSTC_WRAPPER=$PWD/tests/rustc.sh" cargo "$1" "${variant[@]}" "${@:2}"
}

# is_wanted PHASE...: whether any of them is.
is_wanted() {
  local phase
  for phase; do
    [[ " ${phases[*]} " != *" $phase "* ]] || return 0
  done
  return 1
}

# Builds all programs, and lists them in the file `jobs`.
#
# Cargo chooses the features of all dependencies by the packages that are named, and by whether any test is built. Each choice
# compiles everything again. So all calls here name the whole workspace and a test.
# shellcheck disable=SC2086 # lists of options
build() {
  local phase targets=${targets_of[code]} options=(--workspace --locked --message-format json-render-diagnostics)
  [[ -n $given_binary ]] || ! is_wanted build unit integration redis || targets+=' --bin eagledb'
  for phase in integration simulation; do
    ! is_wanted $phase || targets+=" ${targets_of[$phase]}"
  done
  ! is_wanted unit || targets+=' --tests'
  # One call keeps all cores busy. The later ones name the programs, and build `linked`, which `--tests` leaves out.
  compiling build "${options[@]}" --keep-going $targets >"$report/build.json" || return
  for phase in "${!targets_of[@]}"; do
    ! is_wanted "$phase" || compiling test "${options[@]}" --quiet --no-run ${targets_of[$phase]} | sed "s/^/$phase\t/" || return
  done >>"$report/jobs"
}

# The files that the server is made of. Its own file is not among them, as that changes with each commit.
server_files() {
  if [[ -n $given_binary ]]; then
    command -v "$given_binary"
  else
    printf '%s\n' src/*.rs Cargo.{toml,lock}
    grep -o '/[^"]*/libeagle_server-[0-9a-f]*\.rlib' "$report/build.json" || true
  fi
}

# Fetches the reference servers and tools that the phases need. A job that lacks one says so itself.
fetch() {
  local options=() option
  ! is_wanted unit integration redis || options+=(--redis-7.0)
  ! is_wanted redis || options+=(--tcl '--suite redis-7.0')
  ! is_wanted integration || options+=(--redis-8.0 --redis-8.8 --valkey-9.1)
  if [[ $set == all ]]; then
    ! is_wanted redis || options+=('--suite '{redis-8.0,redis-8.8,valkey-9.1})
    ! is_wanted integration || options+=(--seaweedfs --helm --compose)
    ! is_wanted dependencies || options+=(--cargo-deny)
  fi
  for option in "${options[@]}"; do
    # shellcheck disable=SC2086 # an option with its value
    redis-tests/peers.sh $option || true
  done
  ! is_wanted integration || tests/cases/clients/venv.sh || true
}

build_and_fetch() {
  local status=0
  fetch &>"$report/fetch.log" &
  build || status=$?
  wait $!
  return "$status"
}

# Puts Redis 7.0 on the PATH. Without it, the tests that need it are skipped.
use_reference() {
  local directory
  if directory=$(redis-tests/peers.sh --redis-7.0); then
    PATH=$directory:$PATH
  else
    echo "Redis 7.0 could not be fetched. The tests that compare with it need its redis-server and redis-cli on the PATH." >&2
  fi
}

# A digest of all that a pass depends on, apart from files. Without git it is different in each run.
settings() {
  {
    git ls-files --error-unmatch Cargo.toml || date +%s%N
    env | grep -E '^(CI=|CARGO_|RUST|EAGLEDB_|PROPTEST_|CLUSTER_SIM_|LOOM_)' | grep -v ^EAGLEDB_TEST_THREADS= | sort
    rustc --version
    echo "$EUID"
  } 2>/dev/null | sha256sum | cut -c -32
}

# A digest that is different in each checkout, also in a fresh clone at the same path.
checkout() {
  { stat --format '%d %i %w' .git || true; pwd; } 2>/dev/null | sha256sum | cut -c -32
}

run_queue() {
  local phase options=()
  ! is_wanted unit integration || use_reference
  [[ $set != quick ]] || options=(--quick)
  {
    for phase in "${checks[@]}"; do
      ! is_wanted "$phase" || printf '%s\ttests/checks.sh %s\n' "$phase" "$phase"
    done
    ! is_wanted redis || redis-tests/run.sh --list "${options[@]}" | sed 's|^|redis\tredis-tests/run.sh --job |' || return
    server_files | sed 's/^/server\t/'
  } >>"$report/jobs"
  # A repetition does not use the passes.
  [[ $again == no || $set == repeat ]] || rm -f "$report/passed"
  # The queue ends when this script does, by whichever signal.
  RUNNER_OWNER=$$ "$target/debug/runner" "$set" "$lanes" "$report" "$(settings)" "$(checkout)" "${repetition[@]}" <"$report/jobs"
}

# The clock ticks in which cores were idle since the machine has started: the fields idle and iowait of proc_stat(5).
idle_ticks() {
  local fields
  read -ra fields </proc/stat
  echo $((fields[4] + fields[5]))
}

# measure NAME COMMAND...: runs the command with a log, and adds a row to the table of phases.
measure() {
  local TIMEFORMAT='%0R %0U %0S' idle status=0 result=passed wall user system
  idle=$(idle_ticks)
  echo "== $1"
  { time "${@:2}" 2>&1 </dev/null 9>&- | tee "$report/$1.log" || status=$?; } 2>"$report/time"
  read -r wall user system <"$report/time"
  case $status in
    0) ;;
    77) result=skipped status=0 ;;
    *) result=FAILED ;;
  esac
  printf '%-16s %6d %10d %6d  %s\n' "$1" "$wall" $((user + system)) $((($(idle_ticks) - idle) / $(getconf CLK_TCK))) $result >>"$report/rows"
  if ((status)) && [[ ! -s $report/failures ]]; then
    { echo "FAILED: $1" && tail -n 20 "$report/$1.log" | sed 's/^/    /'; } >>"$report/failures"
  fi
  return $status
}

summarise() {
  local passed failed skipped unchanged left_out
  if [[ -s $report/times ]]; then
    echo "== the slowest jobs: seconds by the clock and of the processor"
    sort -rn "$report/times" | sed -n 1,10p
  fi
  echo "== after $SECONDS s. The phases of the queue overlap; idle is the time that any core was idle during a phase"
  printf '%-16s %6s %10s %6s\n' seconds clock processor idle
  cat "$report"/{rows,phases}
  sed '/^\[skipped\] [^ ]*::/d' "$report/notes" | sort -u
  # Most skipped tests share a few reasons. The file names each test.
  sort -u "$report/notes" | sed -n 's/^\[skipped\] [^ ]*::[^ ]* \([^:]*\).*/\1/p' | sort | uniq -c |
    sed -E 's|^ *([0-9]+) (.*)|[skipped] \2: \1 (target/tests/notes)|'
  cat "$report/failures"
  [[ ! -s $report/failures || ! -s $report/times ]] || echo "The whole output of each failed job is in $report/queue.log."
  [[ $set != repeat ]] || sed -n 's/^FAILED: //p' "$report/failures" | sort | uniq -c | sed -E 's/^ *([0-9]+) (.*)/\2: failed runs: \1/'
  read -r passed failed skipped unchanged left_out <"$report/counts" || return 0
  ((unchanged == 0)) || echo "$unchanged jobs had passed on the same inputs, and did not run again."
  [[ ! -s $report/times ]] || echo "$passed passed, $failed failed, $skipped skipped"
  if [[ $set == quick ]]; then
    echo "Left out: $left_out integration tests, the unit tests and simulations, most of the suites of Redis and Valkey,"
    echo "loom, format, lints, documentation, and the check of dependencies. To run everything: tests/run.sh all"
  fi
}

# merge_times OLD NEW: updates the first file by the second. Both have a line for each job, with its times and its title.
merge_times() {
  touch "$1"
  awk '{ title = $0 } sub(/^ *[0-9.]+ +[0-9.]+ +/, "", title) { line[title] = $0 } END { for (title in line) print line[title] }' "$@" |
    LC_ALL=C sort -b -k 3 >"$report/merged"
  cp "$report/merged" "$1"
}

# Runs of one checkout share their reports and ports. `measure` keeps the lock from the jobs, whose processes may outlast the run.
lock_report() {
  exec 9>"$report/lock"
  flock --nonblock 9 || { echo "Waiting for another run in this checkout to end." && flock 9; }
}

# Jobs of less than two seconds are not listed.
record() {
  local list=tests/cases/times head
  [[ -s $report/latest-times ]] || fail "No job has run in this checkout, so there are no times to record."
  head=$(grep '^#' $list)
  merge_times $list "$report/latest-times"
  { echo "$head" && awk '$1 >= 2' "$report/merged"; } >$list
}

usage() {
  echo "${1:-These arguments are not valid: $arguments}. To list the valid ones: tests/run.sh help" >&2
  exit 2
}

again=no arguments=$*
[[ ${1:-} != --again ]] || { again=yes && shift; }
set=all
repetition=()
phases=("${checks[@]}" build code unit integration redis simulation)
case ${1:-quick} in
  quick | changed)
    (($# <= 1)) || usage
    set=quick phases=(code integration redis)
    ;;
  all) (($# == 1)) || usage ;;
  one) ;;
  help | --help | -h) sed -n '2,/^set/s/^# \?//p' tests/run.sh && exit ;;
  record)
    (($# == 1)) || usage
    record
    exit
    ;;
  repeat)
    [[ $# -ge 3 && $2 =~ ^[1-9][0-9]*$ ]] || usage
    set=repeat repetition=("$2" "$3")
    shift 3
    phases=("${@:-integration}")
    for phase in "${phases[@]}"; do
      [[ -v targets_of[$phase] ]] || usage
    done
    ;;
  *)
    for phase; do
      is_wanted "$phase" || usage
    done
    phases=("$@")
    ;;
esac

# A name without a slash may be on the PATH only later, as redis-server is.
[[ $given_binary != */* || -x $given_binary ]] || fail "EAGLEDB_BIN names no program: $given_binary"

# Each choice has a build of its own. So a directory keeps the choice of `all`, which covers the other one.
[[ ${1:-} != all && -z $given_binary && ! -e $target/debug/has-openssl ]] || : "${EAGLEDB_OPENSSL:=yes}"
export EAGLEDB_OPENSSL=${EAGLEDB_OPENSSL:-no}
case $EAGLEDB_OPENSSL in
  yes) variant=() && tests/setup.sh --check openssl ;;
  no) variant=(--no-default-features --features testing) ;;
  *) usage "EAGLEDB_OPENSSL must be yes or no" ;;
esac
mkdir -p "$report" "$target/debug"
[[ ${1:-}-$EAGLEDB_OPENSSL != all-yes ]] || touch "$target/debug/has-openssl"

# The quick set shares the build of `cargo quick` (.cargo/config.toml), which is faster from nothing, but slow after an edit. All other runs
# use the build for edits. Once that exists, the quick set uses it too. .ci/run reads the path in this file.
edit_build=$target/debug/built-at
if [[ ${1:-quick} == @(quick|changed) && $EAGLEDB_OPENSSL == no && ! -e $edit_build ]]; then
  variant+=(--config profile.dev.codegen-units=1 --config profile.dev.package.eagle-server.codegen-units=8)
elif [[ ${1:-} == one ]] || is_wanted build redis "${!targets_of[@]}"; then
  pwd -P >"$edit_build"
fi

# /tmp may be in memory, and some tests need their pools on a disk. Some start servers as another user.
TMPDIR=$(mktemp -d "${TMPDIR:-/var/tmp}/eagledb.XXXX")
export TMPDIR
chmod 1777 "$TMPDIR"
# end_descendants PID
end_descendants() {
  local child children
  children=$(cat /proc/"$1"/task/*/children 2>/dev/null) || true
  for child in $children; do
    end_descendants "$child"
    kill -KILL "$child" 2>/dev/null || true
  done
}

# An interrupted run leaves processes, and the small disks that its tests have mounted.
remove_temporary() {
  end_descendants $$
  awk -v below="$TMPDIR/" 'index($2, below) == 1 { print $2 }' /proc/self/mounts | tac | xargs --no-run-if-empty umount --lazy || true
  rm -rf --one-file-system "$TMPDIR"
}
trap remove_temporary EXIT

if [[ ${1:-} == one ]]; then
  use_reference
  [[ -n $given_binary ]] || compiling build --workspace --bin eagledb --test code
  compiling test --workspace --no-fail-fast --test code --test commands --test cluster --test durability --test linked -- \
    --test-threads "${EAGLEDB_TEST_THREADS:-10}" "${@:2}" | tee "$TMPDIR/output"
  grep -aqE '^running [1-9]|: test$' "$TMPDIR/output" || { echo "No test has '${2:-}' in its name." && exit 1; }
  exit
fi

lock_report
truncate -s 0 "$report"/{jobs,rows,phases,counts,times,passing-times,notes,failures}
status=0
if is_wanted build redis "${!targets_of[@]}"; then
  measure build build_and_fetch && { [[ ${phases[*]} == build ]] || measure queue run_queue; } || status=1
else
  # Checks alone need no queue, and so no build of the runner.
  for phase in "${phases[@]}"; do
    measure "$phase" tests/checks.sh "$phase" | grep -v '^\[input\]' || status=1
  done
fi
merge_times "$report"/{latest-times,passing-times}
summarise
if [[ $set == repeat && $status == 0 && ! -s $report/times ]]; then
  echo "No test has run that matches '${repetition[1]}'."
  exit 1
fi
((status == 0))
