#!/usr/bin/env bash
# Prints the rows of a table of README.md from the totals that run.sh leaves in .work/log/totals.
#
# usage: redis-tests/table.sh MODE TOTALS_OF_EAGLEDB TOTALS_OF_OWN_SERVER
set -euo pipefail
(($# == 3)) || { sed -n '2,/^set/{/^#/p}' "$0" && exit 2; }
echo '| file | passed by EagleDB | passed by its own server | skipped, and why |'
echo '|---|---|---|---|'
while read -r file _; do
  list=$(dirname "$0")/skip/$1/$file.txt skipped=
  [[ ! -f $list ]] || skipped="[$(grep -v '^#' "$list" | grep -c .)](skip/$1/$file.txt)"
  printf '| %s ' "${file##*/}"
  for totals in "$2" "$3"; do
    awk -v mode="$1" -v file="$file" '$1 == mode && $6 == file { cell = $2 ($3 ? ", and " $3 " failed" : "") }
      END { printf "| %s ", cell == "" ? "not run to its end" : cell }' "$totals"
  done
  echo "| $skipped |"
done < <(grep '^unit/' "$(dirname "$0")/$1.txt")
