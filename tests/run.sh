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
# A test that has only timed out while waiting runs once more, alone. Any other failure is final (tests/src/outcome.rs decides).
# A run ends with the tests that were skipped or repeated, and then with the message of each failure.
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
mkdir -p target
# For the end of the run: the files `notes` and `failures`.
report=$(mktemp -d)
touch "$report"/{notes,failures}

finish() {
  end_jobs
  sort -u "$report/notes"
  cat "$report/failures"
  rm -r "$report"
}
trap finish EXIT

# Cargo chooses the features of all dependencies by the packages that are named, and by whether any test is built. Each choice
# compiles everything anew. So all calls here name the whole workspace and a test.
tests() {
  cargo test --workspace --no-fail-fast "$@"
}

# outcome QUESTION <LOG
outcome() {
  cargo build --quiet --workspace --bin outcome --test code </dev/null >&2 && target/debug/outcome "$@"
}

# judged COMMAND... [-- TEST_OPTION...]: runs a call of `cargo test`, and once more the tests in it that may be repeated.
judged() {
  local log word command=() names status=0
  log=$(mktemp -p "$report")
  "$@" 2>&1 | tee "$log" || status=$?
  grep -ao '\[skipped\] .*' "$log" >>"$report/notes" || true
  ((status)) || return 0
  if names=$(outcome repeat <"$log"); then
    for word; do
      [[ $word != -- ]] || break
      command+=("$word")
    done
    mapfile -t names <<<"$names"
    if "${command[@]}" -- --test-threads 1 --exact "${names[@]}" 2>&1 | tee "$log.again"; then
      printf '[passed only by itself] %s\n' "${names[@]}" >>"$report/notes"
      return 0
    fi
    log=$log.again
  fi
  outcome summary <"$log" >>"$report/failures"
  return 1
}

# They are a second copy of the server, which would take longer to optimise than to run.
unit_tests() {
  local crate unoptimised=()
  for crate in server eagle-server/crates/*; do
    unoptimised+=(--config "profile.dev.package.eagle-${crate##*/}.opt-level=0")
  done
  tests --lib "${unoptimised[@]}" "$@"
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
  judged tests --test code
}

linked_tests() {
  tests --test linked --test text_golden "$@"
}

api() {
  eagle-server/api/test_api.py
  eagle-server/api/api.py check
}

unit() {
  build
  judged unit_tests
  judged linked_tests
}

simulation() {
  judged tests --test cluster_sim
}

loom_tests() {
  # Optimising them would take longer than it saves.
  RUSTFLAGS="--cfg loom" LOOM_MAX_PREEMPTIONS=${LOOM_MAX_PREEMPTIONS:-3} CARGO_PROFILE_DEV_OPT_LEVEL=0 \
    cargo test --package eagle-core --lib --target-dir target/loom "$@"
}

loom() {
  judged loom_tests -- models::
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
  if is_wanted unit; then { unit_tests --no-run && linked_tests --no-run; } || true; fi
  if is_wanted simulation; then tests --test cluster_sim --no-run || true; fi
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

# Most tests wait, so several run at the same time.
integration() {
  one ""
}

one() {
  build
  judged tests "${programs[@]}" -- --test-threads "$threads" "$@"
}

# suites [FILE...]
suites() {
  local logs=redis-tests/.work/log status=0
  rm -f $logs/{notes,failures}
  redis-tests/run.sh "$@" || status=$?
  cat $logs/notes >>"$report/notes" || true
  cat $logs/failures >>"$report/failures" || true
  return $status
}

redis() {
  build
  suites
}

changed() {
  local kind name filter status=0
  local base=${1:-main} plan=target/changed
  cargo build --quiet --workspace --bin affected --test code
  { git diff --name-only "$(git merge-base "$base" HEAD)" && git ls-files --others --exclude-standard; } |
    target/debug/affected | sed 's/^unit [^ ]*/unit all/' | awk '!seen[$0]++' >"$plan"
  sed 's/^/  /' "$plan"
  # The calls have a standard input of their own.
  while read -r kind name filter <&3; do
    case $kind in
      unit) judged unit_tests -- "$filter" ;;
      program) build && judged tests --test "$name" -- --test-threads "$threads" "$filter" ;;
      linked) build && judged tests --test linked -- "$name" ;;
      suite) build && suites "$name" ;;
    esac </dev/null || status=1
  done 3<"$plan"
  return $status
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
