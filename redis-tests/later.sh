# Sourced by run.sh: the lists of the later suites, which run against the server in the dialect of the mode. `redis-8.8` has the suite of 8.6.

# The external modes, each with the patch release that its lists were made with.
declare -A version_of=([redis-8.0]=8.0.6 [redis-8.8]=8.6.3 [valkey-9.1]=9.1.2)
# The modes in which each file starts its own servers, each with its dialect.
declare -A dialect_of=(
  [redis-8.0-internal]=redis-8.0 [redis-8.0-cluster]=redis-8.0 [valkey-9.1-internal]=valkey-9.1 [valkey-9.1-cluster]=valkey-9.1
  [redis-8.0-tls]=redis-8.0 [valkey-9.1-tls]=valkey-9.1
)

# series_of MODE: the suite of any mode, as peers.sh names it.
series_of() {
  if [[ -n ${version_of[$1]-} ]]; then echo "$1"; else echo "${dialect_of[$1]-redis-7.0}"; fi
}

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

# lacks_suite MODE STATUS_OF_PEERS: returns 1 for a failure, and 2 if the mode is skipped. A run that names the mode fails. So does CI,
# unless the distribution has moved on to another series.
lacks_suite() {
  if ((${#modes[@]} == 1 || ${#files[@]})) || [[ ${CI:-} == true && $2 != 3 ]]; then
    echo "FAILED: $1: its suite could not be fetched" | tee -a "$results/failures"
    return 1
  fi
  echo "[skipped] $1: its suite could not be fetched" | tee -a "$results/notes"
  return 2
}

# is_other_patch MODE: whether the suite is of another patch release than its lists.
is_other_patch() {
  local series=${dialect_of[$1]-$1}
  [[ -n ${version_of[$series]-} && $(<".work/fetched/suite/$series/version") != "${version_of[$series]}" ]]
}
