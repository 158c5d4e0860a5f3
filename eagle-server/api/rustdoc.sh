#!/usr/bin/env bash
# The rustdoc that api.py gives to cargo. JSON output is unstable and needs RUSTC_BOOTSTRAP. The variable is set only here,
# because build scripts watch it: if cargo saw it, the dependencies would be compiled again.
set -euo pipefail
arguments=()
while (($#)); do
  case $1 in
    # api.py names the output directory with --out-dir.
    -o) shift ;;
    # The harness of the tests and the examples are no part of the interface.
    --crate-name) [[ $2 == eagle_* ]] || exit 0 ;&
    *) arguments+=("$1") ;;
  esac
  shift
done
RUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options --output-format json --document-hidden-items --cap-lints allow "${arguments[@]}"
