#!/usr/bin/env bash
# Checks model.pml with Spin: with all rules no state breaks the promise, and without any one of them a state does.
set -euo pipefail
model=$(realpath "$(dirname "$0")/model.pml")
command -v spin >/dev/null || { apt-get update -qq && apt-get install -y -qq spin >/dev/null; }
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"

# check ERRORS WITHOUT NODES TERMS CHANGES WRITES MOVES
check() {
  local errors=$1
  spin -DWITHOUT="$2" -DNODES="$3" -DTERMS="$4" -DCHANGES="$5" -DWRITES="$6" -DMOVES="$7" -a "$model"
  cc -O$((1 - errors)) -w -DSAFETY -DNOREDUCE -DBFS -DMEMLIM=8192 -o pan pan.c
  ./pan -n -w24 >report || true
  echo "without rule ${2/0/none}, $3 nodes, $4 terms, $5 changes, $6 writes, keepers change: $7:" \
    "$(grep -o 'errors: .*' report), $(awk '/states, stored/ { print $1 }' report) states"
  if ((errors)); then
    grep -q 'assertion violated' report
  else
    grep -q 'errors: 0' report && ! grep -q 'Search not completed' report
  fi
}

check 0 0 2 3 2 2 0
check 0 0 2 2 3 1 1
check 0 0 3 2 1 1 0
for rule in 1 2 3 4 5 6 7 8; do check 1 "$rule" 2 3 2 1 0; done
check 1 9 2 2 3 1 1
