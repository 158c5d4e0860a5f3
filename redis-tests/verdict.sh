# Sourced by run.sh: tells a wait that timed out from any other failure. Only the former is run once more.

# The lines of a log that show a crash or a panic of a server.
crash_lines=' panicked at |the server died|BUG REPORT|Crash report found|Forcing process .* to crash'
# The messages of timeouts: the mark of waits.tcl, a line that did not appear in a log, and a WAIT whose time was up before the replica
# had answered.
timeout_messages='^\[timed out\]|^log message of .* not found|^Expected .* wait 1 [0-9]+\] == 1 '

# is_enough COUNT LISTED: whether as many tests have run as a list says. A number after '~' varies with chance or with the speed of
# the machine, and a tenth of it is enough.
is_enough() {
  case $2 in
    '~'*) ((10 * $1 >= ${2#'~'})) ;;
    *) (($1 >= $2)) ;;
  esac
}

# failures_in LOG: a line for each failed test of a file or a unit, with its name, a tab, and the first line of its message.
failures_in() {
  awk '/^[.A-Z]*\[(err|exception|TIMEOUT)\]/ { name = $0; getline; print name "\t" $0; next }
    /^FAILED: caught an error in the test $/ { next } # It follows each failed check of a unit.
    sub(/FAILED: /, "\t") { print }' "$1"
}

# has_only_timed_out LOG [SERVER_LOG]: whether tests have failed, each of them by a timeout, and no server has crashed.
has_only_timed_out() {
  local messages
  messages=$(failures_in "$1" | cut -f 2-)
  [[ -n $messages ]] && ! grep -Evq "$timeout_messages" <<<"$messages" && ! grep -Esq "$crash_lines" "$@"
}

# note_failure NAME LOG [SERVER_LOG]: keeps the messages of a final failure for the end of the run.
note_failure() {
  local name=$1 messages
  shift
  messages=$({ grep -Ehs -m 1 -A 1 "$crash_lines" "$@" || true; } && failures_in "$1" | tr '\t' '\n')
  [[ -n $messages ]] || messages=$(tail -n 8 "$1")
  printf 'FAILED: %s\n%s\n' "$name" "$(sed -n '1,8s/^/    /p' <<<"$messages" | cut -c -240)" >>"$results/failures"
}
