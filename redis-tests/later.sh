# Sourced by run.sh: the later suites in external mode, against the server in the dialect of the mode. `redis-8.8` has the suite of 8.6.

# The patch release of each that the lists were made with.
declare -A version_of=([redis-8.0]=8.0.6 [redis-8.8]=8.6.3 [valkey-9.1]=9.1.2)
# Behind the run's first port.
declare -A port_of_later=([redis-8.0]=200 [redis-8.8]=1065 [valkey-9.1]=500)

# later_files MODE: the lines of MODE.txt that are to be run. Of several about one file the last one counts.
later_files() {
  awk -v whole="$whole" '
    /^#/ || NF == 0 { next }
    $1 == "+" { for (i = 2; i <= NF; i++) standard[$i]; next }
    { if (!($1 in line)) order[count++] = $1; line[$1] = $0 }
    END { for (i = 0; i < count; i++) if (whole == "yes" || order[i] in standard) print line[order[i]] }' "$1.txt"
}

# named_later_files MODE: those of them that the arguments name, if they name any.
named_later_files() {
  later_files "$1" | while read -r file rest; do ! is_named "$file" || echo "$file $rest"; done
}

# fetch_later MODE DIALECT: fails as lacks_suite does.
fetch_later() {
  ./peers.sh --suite "$2" >/dev/null || lacks_suite "$1" $?
}

# lacks_suite MODE STATUS_OF_PEERS: returns 1 for a failure, and 2 if the mode is skipped. A run that names the mode fails. So does CI,
# unless the distribution has moved on to another series.
lacks_suite() {
  if ((${#modes[@]} == 1 || ${#files[@]})) || [[ ${CI:-} == true && $2 != 3 ]]; then
    echo "FAILED: $1: its suite could not be fetched" | tee -a .work/log/failures
    return 1
  fi
  echo "[skipped] $1: its suite could not be fetched" | tee -a .work/log/notes
  return 2
}

# is_other_patch MODE: whether the suite is of another patch release than its lists.
is_other_patch() {
  local series=${dialect_of[$1]-$1}
  [[ -n ${version_of[$series]-} && $(<".work/fetched/suite/$series/version") != "${version_of[$series]}" ]]
}

# run_later MODE
run_later() {
  local mode=$1 tree=$PWD/.work/fetched/suite/$1 failed=0 lines file passed server_options
  lines=$(named_later_files "$mode")
  [[ -n $lines ]] || return 0
  fetch_later "$mode" "$mode" || return $(($? == 1))
  mkdir -p ".work/log/$mode"
  extend_suite "$tree"
  while read -r file passed _ server_options <&3; do
    server_options="--dialect $mode $server_options"
    ! is_reference || server_options=
    timed "$mode $file" run_file "$mode" "$file" "$passed" || failed=1
  done 3<<<"$lines"
  return $failed
}
