#!/usr/bin/env bash
# Runs tests, after installing what they need.
#
#   tests/run.sh one NAME         the tests of tests/tests whose path has NAME: a file or a function
#   tests/run.sh changed [BASE]   what can break by the changes since BASE (by default the branch main)
#   tests/run.sh [PHASE...]       everything that a change has to pass, or some phases of it:
#     code         rules for the source files
#     api          the public Rust interface against its committed list (eagle-server/api)
#     build        the server, in the dev profile
#     redis        the pinned parts of the suites of Redis and Valkey (redis-tests/run.sh)
#     integration  real processes and clients (tests/tests) against the binary
#     unit         unit and property tests of the crates, and those that link them
#     simulation   clusters of a hundred nodes and more, on a simulated network
#     loom         the lock-free protocols, every interleaving up to LOOM_MAX_PREEMPTIONS
#
# The suites of real processes wait much of their time. Meanwhile later phases are compiled, and the last two, which know no
# clock, are run, all at a low priority.
#
# EAGLEDB_BIN replaces the binary under test; by default the workspace's own is built. EAGLEDB_TEST_THREADS is the number of
# integration tests that run at the same time: most of them wait.
set -euo pipefail
cd "$(dirname "$0")/.."
threads=${EAGLEDB_TEST_THREADS:-8}
programs=(--test commands --test cluster --test durability)
phases=()
# Tests run in other folders.
[[ ${EAGLEDB_BIN:-} != */* ]] || EAGLEDB_BIN=$(realpath "$EAGLEDB_BIN") && export EAGLEDB_BIN

# Cargo chooses the features of all dependencies by the packages that are named, and by whether any test is built. Each choice
# compiles everything anew. So all calls here name the whole workspace and a test.
tests() {
  cargo test --workspace --no-fail-fast "$@"
}

# They are a second copy of the server, which would take longer to optimise than to run.
unit_tests() {
  tests --lib --config profile.dev.package.eagle-server.opt-level=0 "$@"
}

build() {
  [[ -z ${EAGLEDB_BIN:-} ]] || return 0
  # Tests that do not link the server are compiled while it is.
  local beside=(--test code)
  if is_wanted integration; then beside+=("${programs[@]}"); fi
  if is_wanted unit; then beside+=(--test text_golden); fi
  cargo build --workspace --bin eagledb "${beside[@]}"
  export EAGLEDB_BIN=$PWD/target/debug/eagledb
}

code() {
  tests --test code
}

api() {
  eagle-server/api/test_api.py
  eagle-server/api/api.py check
}

unit() {
  build
  unit_tests "$@"
  tests --test linked --test text_golden "$@"
}

simulation() {
  tests --test cluster_sim "$@"
}

loom() {
  # Optimising them would take longer than it saves.
  RUSTFLAGS="--cfg loom" LOOM_MAX_PREEMPTIONS=${LOOM_MAX_PREEMPTIONS:-3} CARGO_PROFILE_DEV_OPT_LEVEL=0 \
    cargo test --package eagle-core --lib --target-dir target/loom models:: "$@"
}

# The background jobs by name, each a process group, so that it can be ended as a whole.
declare -A job_of=()

# in_background NAME NICENESS COMMAND...: its output goes to target/NAME.log.
in_background() {
  local name=$1 niceness=$2
  shift 2
  set -m
  (renice -n "$niceness" -p $BASHPID >/dev/null && "$@") </dev/null >"target/$name.log" 2>&1 &
  set +m
  job_of[$name]=$!
  trap end_jobs EXIT
}

# await NAME: waits for a job, and ends as it did. From now on it must not wait for other programs; only root may raise a priority.
await() {
  local job=${job_of[$1]}
  renice -n 0 -g "$job" >/dev/null 2>&1 || true
  wait "$job"
}

end_jobs() {
  local job
  for job in $(jobs -rp); do
    kill -- "-$job" || true
  done
}

# is_wanted PHASE
is_wanted() {
  [[ " ${phases[*]} " == *" $1 "* ]]
}

# The phases themselves show the errors.
compile() {
  if is_wanted integration; then tests "${programs[@]}" --no-run || true; fi
  if is_wanted unit; then unit --no-run || true; fi
  if is_wanted simulation; then simulation --no-run || true; fi
}

# start_beside PHASE: what can be done while a phase waits.
start_beside() {
  local name names
  case $1 in
    build) names=(loom) ;;
    redis)
      build
      in_background compile 10 compile
      names=(loom)
      ;;
    integration)
      build
      names=(loom simulation)
      ;;
    *) return 0 ;;
  esac
  for name in "${names[@]}"; do
    if is_wanted "$name" && [[ ! -v job_of[$name] && " ${done_phases[*]} " != *" $name "* ]]; then
      in_background "$name" 19 "$name"
    fi
  done
}

# Tests that look for what happens rarely: a failure counts, however often they pass.
races='^(hot_slot|kill9|kill9_commands|linearizable|one_order|one_order_cluster|order|order_cluster)::'
# Tests that look for lost or wrong data: only a wait that timed out is a reason to run them again.
checkers='^(failed_writes|generated_copies|handovers|incomplete_copies|large_values|move_contents|moves_amid_kills|write_errors)::'

# may_repeat NAME LOG
may_repeat() {
  [[ ! $1 =~ $races ]] || return 1
  [[ $1 =~ $checkers ]] || return 0
  awk -v head="---- $1 stdout ----" '/^---- .* stdout ----$/ { inside = $0 == head }
    inside && /panicked at/ && !/panicked at tests\/src\/wait\.rs/ { wrong = 1 } END { exit wrong }' "$2"
}

# Most tests wait, so several run at the same time. One that fails beside the others runs once more by itself, and is named at the
# end: a busy machine may be the cause, and that wants mending too.
integration() {
  local log=target/integration.log program name again=() broken=()
  build
  tests "${programs[@]}" -- --test-threads "$threads" 2>&1 | tee "$log" || true
  # Each program ends with the names of what failed in it.
  while read -r program name; do
    if may_repeat "$name" "$log" &&
      tests --quiet --test "$program" -- --exact "$name" </dev/null; then
      again+=("$name")
    else
      broken+=("$program $name")
    fi
  done < <(awk '/Running tests\// { split($2, path, "/"); program = path[2]; listed = 0 }
    /^failures:$/ { listed = 1 } /^test result:/ { listed = 0 }
    listed && /^    [a-z0-9_]+::[a-z0-9_:]+$/ { print program, $1 }' "$log")
  ((${#again[@]} == 0)) || printf 'passed only by itself: %s\n' "${again[@]}"
  ((${#broken[@]} == 0)) || printf 'FAILED: %s\n' "${broken[@]}"
  # Every program must have come to its end.
  ((${#broken[@]} == 0 && $(grep -c '^test result:' "$log") == ${#programs[@]} / 2))
}

redis() {
  build
  redis-tests/run.sh
}

one() {
  build
  tests "${programs[@]}" -- --test-threads "$threads" "$@"
}

changed() {
  local kind name filter failed=()
  local base=${1:-main} plan=target/changed
  mkdir -p target
  cargo build --quiet --workspace --bin affected --test code
  { git diff --name-only "$(git merge-base "$base" HEAD)" && git ls-files --others --exclude-standard; } |
    target/debug/affected | sed 's/^unit [^ ]*/unit all/' | awk '!seen[$0]++' >"$plan"
  sed 's/^/  /' "$plan"
  # The calls have a standard input of their own.
  while read -r kind name filter <&3; do
    case $kind in
      unit) unit_tests -- "$filter" ;;
      program) build && tests --test "$name" -- --test-threads "$threads" "$filter" ;;
      linked) build && tests --test linked -- "$name" ;;
      suite) build && redis-tests/run.sh "$name" ;;
    esac </dev/null || failed+=("$kind $name $filter")
  done 3<"$plan"
  ((${#failed[@]} == 0)) || {
    printf 'FAILED: %s\n' "${failed[@]}"
    exit 1
  }
}

case ${1:-} in
  one | changed)
    tests/setup.sh build
    "$@"
    exit
    ;;
esac
phases=("$@")
((${#phases[@]})) || phases=(code api redis integration unit simulation loom)
tests/setup.sh "${phases[@]}"
mkdir -p target
times=() done_phases=()
for phase in "${phases[@]}"; do
  started=$SECONDS
  echo "== $phase"
  if [[ -v job_of[compile] ]]; then
    await compile
    unset 'job_of[compile]'
  fi
  start_beside "$phase"
  if [[ -v job_of[$phase] ]]; then
    await "$phase" || { cat "target/$phase.log" && false; }
    grep '^test result:' "target/$phase.log"
  else
    "$phase"
  fi
  done_phases+=("$phase") times+=("== $phase passed in $((SECONDS - started)) s")
  echo "${times[-1]}"
done
((${#phases[@]} == 1)) || printf '%s\n' "${times[@]}"
