# Sourced by run.sh: the suites of Redis 8.0 and Valkey 9.1, in external mode, against the server in the dialect of that name.

# The source package of each, and its pinned version.
declare -A version_of=([redis-8.0]=redis-8.0.6 [valkey-9.1]=valkey-9.1.2)
# Behind the run's first port.
declare -A port_of_later=([redis-8.0]=200 [valkey-9.1]=500)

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

# fetch_later MODE DIALECT. Debian's unstable suite moves on, so its lack fails only CI and a run that names the mode.
# Returns 1 for such a failure, and 2 if the mode is skipped.
fetch_later() {
  ! ./peers.sh --suite "${version_of[$2]}" >/dev/null || return 0
  if ((${#modes[@]} == 1)) || [[ ${CI:-} == true ]]; then
    echo "FAILED: $1: its suite could not be fetched" >>.work/log/failures
    return 1
  fi
  echo "[skipped] $1: its suite could not be fetched" >>.work/log/notes
  return 2
}

# run_later MODE
run_later() {
  local mode=$1 tree=$PWD/.work/${version_of[$1]} failed=0 lines file passed server_options
  lines=$(named_later_files "$mode")
  [[ -n $lines ]] || return 0
  fetch_later "$mode" "$mode" || return $(($? == 1))
  mkdir -p ".work/log/$mode"
  extend_suite "$tree"
  while read -r file passed _ server_options <&3; do
    server_options="--dialect $mode $server_options"
    ! is_reference || server_options=
    timed "$mode $file" run_file "$mode" "$file" "${passed/#-/0}" || failed=1
  done 3<<<"$lines"
  return $failed
}
