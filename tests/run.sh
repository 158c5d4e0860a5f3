#!/usr/bin/env bash
# Runs tests. It needs no root, installs nothing, and leaves nothing outside the checkout and the caches of cargo and pip.
#
#   tests/run.sh            the quick set: the phase code, an integration test of each module, and a part of Redis's suite
#   tests/run.sh all        everything that a change has to pass. tests/setup.sh installs its tools; some tests need root
#   tests/run.sh one NAME   the tests of tests/tests whose path has NAME: a file or a function. Options of `cargo test` may follow
#   tests/run.sh repeat TIMES PATTERN [PHASE...]
#                           looks for tests that fail by chance: runs each test whose name matches the regular expression that many
#                           times. A timeout is final. The phases are code, unit, simulation or integration, which is the default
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
#     documentation  rustdoc, with warnings denied
#     api            the public Rust interface against its committed list (eagle-server/api)
#
# A run goes on after a failure, and ends with all failures. A test that has passed on the same inputs does not run again, unless
# the first argument is --again. Logs and the time of each test are in target/tests.
#
#   EAGLEDB_BIN           the binary under test; by default the workspace's own is built
#   EAGLEDB_TEST_THREADS  the number of integration tests that run at the same time
#   EAGLEDB_OPENSSL       yes builds TLS and buckets, and runs their tests. no shares the build of `cargo quick`, and is the default,
#                         except for `all` and with EAGLEDB_BIN
set -euo pipefail
# Before anything that needs Linux or its version of bash.
"$(dirname "$0")/setup.sh" --check build
[[ ${EAGLEDB_BIN:-} != */* ]] || EAGLEDB_BIN=$(realpath "$EAGLEDB_BIN")
cd "$(dirname "$0")/.."
given_binary=${EAGLEDB_BIN:-}
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
report=$target/tests
lanes=${EAGLEDB_TEST_THREADS:-10}
export EAGLEDB_BIN=${given_binary:-$target/debug/eagledb}
# Property tests try the same cases in each run. Plain `cargo test` looks for new ones.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1} LOOM_MAX_PREEMPTIONS=${LOOM_MAX_PREEMPTIONS:-3}

declare -A targets_of=(
  [code]='--test code'
  [unit]='--lib --bin runner --test text_golden'
  [integration]='--test commands --test cluster --test durability --test linked'
  [simulation]='--test cluster_sim'
)

# compiling CARGO_ARGUMENT...: cargo, with less optimisation for the test programs.
compiling() {
  env "EAGLEDB_RUSTC_WRAPPER=${RUSTC_WRAPPER:-}" "RUSTC_WRAPPER=$PWD/tests/rustc.sh" cargo "$1" "${features[@]}" "${@:2}"
}

phase_format() {
  cargo fmt --all --check
}

phase_scripts() {
  .ci/lint-scripts.sh
}

phase_dependencies() {
  .ci/check-dependencies.sh licenses sources
}

# Cargo chooses the features of all dependencies by the packages that are named, and by whether any test is built. Each choice
# compiles everything again. So all calls here name the whole workspace and a test.
# shellcheck disable=SC2086 # lists of options
phase_build() {
  local phase targets=${targets_of[code]}
  [[ -n $given_binary ]] || ! is_wanted build unit integration redis || targets+=' --bin eagledb'
  for phase in integration simulation; do
    ! is_wanted $phase || targets+=" ${targets_of[$phase]}"
  done
  ! is_wanted unit || targets+=' --tests'
  # One call keeps all cores busy. The later ones name the programs, and build `linked`, which `--tests` leaves out.
  compiling build --workspace --locked --keep-going $targets
  for phase in "${!targets_of[@]}"; do
    ! is_wanted "$phase" ||
      compiling test --workspace --locked --quiet --no-run --message-format json-render-diagnostics ${targets_of[$phase]} \
        >"$report/$phase.json"
  done
}

phase_code() {
  # These tests read all sources.
  set=${set/quick/all} inputs=$(all_inputs) run_tests "$(nproc)" <"$report/code.json"
}

phase_unit() {
  run_tests $((2 * $(nproc))) <"$report/unit.json"
}

phase_integration() {
  run_tests "$lanes" <"$report/integration.json"
}

phase_redis() {
  local logs=redis-tests/.work/log status=0 options=() file
  [[ $set != quick ]] || options=(--quick)
  rm -f $logs/{notes,failures}
  REDIS_TESTS_INPUTS=$inputs redis-tests/run.sh "${options[@]}" || status=$?
  for file in notes failures; do
    cat $logs/$file >>"$report/$file"
  done
  return $status
}

phase_simulation() {
  run_tests "$(nproc)" <"$report/simulation.json"
}

phase_loom() {
  # Optimising the models would take longer than it saves.
  RUSTFLAGS="--cfg loom" CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_INCREMENTAL=0 \
    cargo test --locked --package eagle-core --lib --target-dir "$target/loom" -- models::
}

phase_lints() {
  local targets
  # The first leaves out a test that plain `cargo test` does not run.
  for targets in --all-targets --test=linked; do
    CARGO_INCREMENTAL=0 cargo clippy --workspace $targets --locked --keep-going -- -D warnings -D deprecated_in_future
  done
  # The build without OpenSSL.
  CARGO_INCREMENTAL=0 cargo clippy --workspace --no-default-features --bin eagledb --test commands --locked -- -D warnings
}

phase_documentation() {
  # With an example, cargo chooses the dependencies' features as for the lints, and need not check them again.
  CARGO_INCREMENTAL=0 RUSTDOCFLAGS="-D warnings" cargo doc --workspace --lib --example figures --no-deps --locked --keep-going
}

phase_api() {
  eagle-server/api/test_api.py
  CARGO_INCREMENTAL=0 eagle-server/api/api.py check
}

# run_tests LANES <PROGRAMS
run_tests() {
  "$target/debug/runner" "$set" "$1" "$report" "$inputs" "$manual" "${repetition[@]}"
}

# all_inputs [PATHSPEC...]: a digest of the checkout's files and of the settings. Without git it is new each time.
all_inputs() {
  {
    git ls-files -z --cached --others --exclude-standard -- "$@" | sort -zu | xargs -0 sha256sum 2>&1 || true
    git ls-files --error-unmatch Cargo.toml || date +%s%N
    env | grep -E '^(CI=|CARGO_|RUST|EAGLEDB_|PROPTEST_|CLUSTER_SIM_|LOOM_)' | sort
    [[ -z $given_binary ]] || sha256sum "$(command -v "$given_binary")"
    rustc --version
    echo "$EUID $again"
  } 2>/dev/null | sha256sum | cut -c -32
}

# is_wanted PHASE...: whether any of them is.
is_wanted() {
  local phase
  for phase; do
    [[ " ${phases[*]} " != *" $phase "* ]] || return 0
  done
  return 1
}

# run_phase PHASE: notes the result in the report, and always succeeds. A phase that has run nothing exits with 77, or with 76 if its
# tests had passed on the same inputs.
run_phase() {
  local phase=$1 started=$SECONDS result=passed stamp=$report/$1.passed
  if [[ $(cat "$stamp" 2>/dev/null) == "$inputs" ]]; then
    result=unchanged
  else
    echo "== $phase"
    # As a condition, the phase would run without `set -e`.
    set +e
    (set -e && "phase_$phase") 2>&1 </dev/null | tee "$report/$phase.log"
    case ${PIPESTATUS[0]} in
      0) ;;
      76) result=unchanged ;;
      77) result=skipped ;;
      *) result=FAILED ;;
    esac
    set -e
  fi
  # In the other phases, cargo or the runner leaves out the unchanged parts.
  case $result:$phase in passed:loom | passed:api) echo "$inputs" >"$stamp" ;; esac
  if [[ $result == FAILED ]] && ! grep -q '^FAILED' "$report/$phase.log"; then
    { echo "FAILED: $phase" && tail -n 20 "$report/$phase.log" | sed 's/^/    /'; } >>"$report/failures"
  fi
  printf '%6d s  %-14s %s\n' $((SECONDS - started)) "$phase" $result >>"$report/phases"
}

# run_wanted PHASE...
run_wanted() {
  local phase
  for phase; do
    if is_wanted "$phase"; then run_phase "$phase"; fi
  done
}

# run_beside WAITING_PHASES COMPUTING_PHASES: the latter get the processor time that the former leave.
# shellcheck disable=SC2086 # lists of phases
run_beside() {
  if ! is_wanted $1; then
    run_wanted $2
    return
  fi
  # A process group, so that it can be ended as a whole.
  set -m
  (
    renice -n 19 -p $BASHPID
    run_wanted $2
  ) >/dev/null &
  set +m
  run_wanted $1
  wait $!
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

count() {
  grep -cx "$1" "$report/counts" || true
}

summarise() {
  if [[ -s $report/times ]]; then
    echo "== the slowest tests: seconds by the clock and of the processor"
    sort -rn "$report/times" | sed -n 1,10p
  fi
  echo "== after $SECONDS s"
  cat "$report/phases"
  sed '/^\[skipped\] [^ ]*::/d' "$report/notes" | sort -u
  # Most skipped tests share a few reasons. The file names each test.
  sort -u "$report/notes" | sed -n 's/^\[skipped\] [^ ]*::[^ ]* \([^:]*\).*/\1/p' | sort | uniq -c |
    sed -E 's|^ *([0-9]+) (.*)|[skipped] \2: \1 (target/tests/notes)|'
  cat "$report/failures"
  [[ $set != repeat ]] || sed -n 's/^FAILED: //p' "$report/failures" | sort | uniq -c | sed -E 's/^ *([0-9]+) (.*)/\2: failed runs: \1/'
  (($(count unchanged) == 0)) || echo "$(count unchanged) tests had passed on the same inputs, and did not run again."
  [[ ! -s $report/times ]] || echo "$(count passed) passed, $(count failed) failed, $(count skipped) skipped"
  if [[ $set == quick ]]; then
    echo "Left out: $(count long) integration tests, the unit tests and simulations, most of the suites of Redis and Valkey,"
    echo "loom, format, lints, documentation, and the checks of interface and dependencies. To run everything: tests/run.sh all"
  fi
}

clean_up() {
  local job
  for job in $(jobs -rp); do
    kill -- "-$job" || true
  done
  rm -rf --one-file-system "$TMPDIR"
}

usage() {
  sed -n '2,/^set/s/^# \?//p' tests/run.sh
  exit 2
}

again=
[[ ${1:-} != --again ]] || { again=$(date +%s%N) && shift; }
set=all
repetition=()
phases=(format scripts dependencies build code unit integration redis simulation loom lints documentation api)
case ${1:-quick} in
  quick | changed) set=quick phases=(code integration redis) ;;
  all | one) ;;
  repeat)
    [[ $# -ge 3 && $2 =~ ^[1-9][0-9]*$ ]] || usage
    # A later run must not count the passes of a test that has also failed.
    set=repeat repetition=("$2" "$3") again=$(date +%s%N)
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

[[ ${1:-} != all && -z $given_binary ]] || : "${EAGLEDB_OPENSSL:=yes}"
export EAGLEDB_OPENSSL=${EAGLEDB_OPENSSL:-no}
case $EAGLEDB_OPENSSL in
  yes) features=() && tests/setup.sh --check openssl ;;
  no) features=(--no-default-features --features testing) ;;
  *) usage ;;
esac

# /tmp may be in memory, and some tests need their pools on a disk. Some start servers as another user.
TMPDIR=$(mktemp -d "${TMPDIR:-/var/tmp}/eagledb.XXXX")
export TMPDIR
chmod 1777 "$TMPDIR"
trap clean_up EXIT

if [[ ${1:-} == one ]]; then
  use_reference
  [[ -n $given_binary ]] || compiling build --workspace --bin eagledb --test code
  compiling test --workspace --no-fail-fast --test commands --test cluster --test durability -- --test-threads "$lanes" "${@:2}"
  exit
fi

mkdir -p "$report"
truncate -s 0 "$report"/{phases,counts,times,notes,failures}
# A change in the sources of a test shows in its program, so it makes only that program run again.
inputs=$(all_inputs ':!tests/*.rs' ':!tests/cases/*-tests' ':!*.md')
manual=$(all_inputs '*.md')
run_wanted format scripts dependencies
if is_wanted build redis "${!targets_of[@]}"; then run_phase build; fi
if ! grep -q 'build *FAILED' "$report/phases"; then
  ! is_wanted unit integration || use_reference
  run_wanted code
  if [[ $set == quick ]]; then
    run_wanted integration redis
  else
    run_wanted unit
    run_beside 'integration redis' 'lints documentation api simulation loom'
  fi
fi
summarise
if [[ $set == repeat && ! -s $report/times ]]; then
  echo "No test has run that matches '${repetition[1]}'."
  exit 1
fi
! grep -q FAILED "$report/phases"
