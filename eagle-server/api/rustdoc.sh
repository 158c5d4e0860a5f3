#!/usr/bin/env bash
# The rustdoc that api.py gives to cargo. It denies warnings, so this run also checks the documentation.
#
# JSON output is unstable and needs RUSTC_BOOTSTRAP. The variable is set only here,
# because build scripts watch it: if cargo saw it, the dependencies would be compiled again.
set -euo pipefail
arguments=()
while (($#)); do
  case $1 in
    # api.py names the output directory with --out-dir.
    -o) shift ;;
    *) arguments+=("$1") ;;
  esac
  shift
done
RUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options --output-format json --document-hidden-items -D warnings "${arguments[@]}"
