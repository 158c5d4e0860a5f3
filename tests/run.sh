#!/usr/bin/env bash
# Runs tests, after installing what they need.
#
#   tests/run.sh one NAME         the tests of tests/tests whose path has NAME: a file or a function
#   tests/run.sh changed [BASE]   what can break by the changes since BASE (by default the branch main)
#   tests/run.sh [PHASE...]       everything that a change has to pass, or some phases of it:
#     code         rules for the source files
#     redis        the pinned part of Redis's own suite (redis-tests/run.sh)
#     unit         unit and property tests of the crates, and those that link them; whether the fuzz targets still compile
#     integration  real processes and clients (tests/tests) against the binary
#     loom         the lock-free protocols, every interleaving up to LOOM_MAX_PREEMPTIONS
#
# The suites of real processes wait much of their time, so the phase behind each is compiled meanwhile, at the lowest priority.
#
# EAGLEDB_BIN replaces the binary under test; by default the workspace's own is built. EAGLEDB_TEST_THREADS is the number of
# integration tests that run at the same time: most of them wait.
set -euo pipefail
cd "$(dirname "$0")/.."
threads=${EAGLEDB_TEST_THREADS:-8}
programs=(--test commands --test cluster --test durability)
# Tests run in other folders.
[[ ${EAGLEDB_BIN:-} != */* ]] || EAGLEDB_BIN=$(realpath "$EAGLEDB_BIN") && export EAGLEDB_BIN

# The server as users build it: with the features that it asks for itself, not those of the tests' dependencies.
build() {
  [[ -z ${EAGLEDB_BIN:-} ]] || return 0
  cargo build --package eagledb
  export EAGLEDB_BIN=$PWD/target/debug/eagledb
}

code() {
  cargo test --package eagledb-tests --test code
}

unit() {
  build
  tests/fuzz.sh check
  cargo test --workspace --no-fail-fast --lib --bins --test linked --test cluster_sim --test text_golden "$@"
}

loom() {
  # Optimising them would take longer than it saves.
  RUSTFLAGS="--cfg loom" LOOM_MAX_PREEMPTIONS=${LOOM_MAX_PREEMPTIONS:-3} CARGO_PROFILE_DEV_OPT_LEVEL=0 \
    cargo test --package eagle-core --lib --target-dir target/loom models:: "$@"
}

# compile_ahead PHASE: compiles a phase in the background. The phase itself waits for that by cargo's lock, and shows the errors.
compile_ahead() {
  # In a process group of its own, so that it can be ended as a whole.
  set -m
  (renice -n 19 -p $BASHPID && "$1" --no-run) </dev/null >/dev/null 2>&1 &
  set +m
  trap end_jobs EXIT
}

# Once its phase has come, a compilation must not wait for other programs. Only root may raise a priority.
hurry_jobs() {
  local job
  for job in $(jobs -rp); do
    renice -n 0 -g "$job" >/dev/null 2>&1 || true
  done
}

end_jobs() {
  local job
  for job in $(jobs -rp); do
    kill -- "-$job" || true
  done
}

# Tests that look for what happens rarely: a failure counts, however often they pass.
races='^(hot_slot|kill9|kill9_commands|linearizable|one_order|one_order_cluster|order|order_cluster)::'

# Most tests wait, so several run at the same time. One that fails beside the others runs once more by itself, and is named at the
# end: a busy machine may be the cause, and that wants mending too.
integration() {
  local log=target/integration.log program name again=() broken=()
  build
  cargo test --package eagledb-tests --no-fail-fast "${programs[@]}" -- --test-threads "$threads" 2>&1 | tee "$log" || true
  # Each program ends with the names of what failed in it.
  while read -r program name; do
    if [[ ! $name =~ $races ]] &&
      cargo test --quiet --package eagledb-tests --test "$program" -- --exact "$name" </dev/null; then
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
  cargo test --package eagledb-tests "${programs[@]}" -- --test-threads "$threads" "$@"
}

changed() {
  local kind name filter failed=()
  local base=${1:-main} plan=target/changed
  mkdir -p target
  { git diff --name-only "$(git merge-base "$base" HEAD)" && git ls-files --others --exclude-standard; } |
    cargo run --quiet --package eagledb-tests --bin affected >"$plan"
  sed 's/^/  /' "$plan"
  # The calls have a standard input of their own.
  while read -r kind name filter <&3; do
    case $kind in
      unit) cargo test --package "$name" --lib -- "$filter" ;;
      program) cargo test --package eagledb-tests --test "$name" -- --test-threads "$threads" "$filter" ;;
      linked) cargo test --package eagle-server --test linked -- "$name" ;;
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
    "$@"
    exit
    ;;
esac
phases=("$@")
((${#phases[@]})) || phases=(code redis unit integration loom)
tests/setup.sh "${phases[@]}"
times=()
for index in "${!phases[@]}"; do
  phase=${phases[index]} started=$SECONDS
  echo "== $phase"
  hurry_jobs
  case "$phase ${phases[index + 1]:-}" in
    'redis unit' | 'integration loom') build && compile_ahead "${phases[index + 1]}" ;;
  esac
  "$phase"
  times+=("== $phase passed in $((SECONDS - started)) s")
  echo "${times[-1]}"
done
((${#phases[@]} == 1)) || printf '%s\n' "${times[@]}"
