#!/usr/bin/env bash
# Builds the fastest binary: once with counters, which train.sh runs, and again with what they have counted (profile-guided
# optimisation) and fat link-time optimisation. It is target/optimised/eagledb, and takes several times as long as a release build.
#
# usage: eagle-server/package/optimise.sh [--check]     (--check only says whether the tools are there)
#   LLVM_PROFDATA  the program that merges the counts. Its LLVM must be the compiler's
#   FEATURES       of cargo: vendored-openssl
#
# It needs redis-tools, and llvm-profdata: `rustup component add llvm-tools`, or the system's package of the version that
# `rustc --version --verbose` names.
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
host=$(rustc --print host-tuple)
llvm=$(rustc --version --verbose | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')

profdata=
for program in "${LLVM_PROFDATA:-}" "$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata" llvm-profdata{-"$llvm",}; do
  if [[ $("$program" --version 2>/dev/null) == *"LLVM version $llvm."* ]]; then
    profdata=$program
    break
  fi
done
[[ -n $profdata ]] || { echo "no llvm-profdata of LLVM $llvm: try \`rustup component add llvm-tools\`" >&2 && exit 2; }
for program in redis-cli redis-benchmark; do
  command -v $program >/dev/null || { echo "no $program: install redis-tools" >&2 && exit 2; }
done
[[ ${1:-} != --check ]] || exit 0

# build FLAG... The flags are for all crates, and those in `link_flags` only for the last one, which links the binary.
# With a target named, build scripts and macros do not get the flags. The encoded form lets a path have spaces.
build() {
  local flags
  read -ra flags <<<"${RUSTFLAGS:-}"
  flags+=("$@")
  CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") cargo rustc --release --locked --package eagledb --bin eagledb \
    --target "$host" --features "${FEATURES:-}" --config profile.release.package.eagle-server.codegen-units=1 -- "${link_flags[@]}"
}

export CARGO_PROFILE_RELEASE_LTO=${CARGO_PROFILE_RELEASE_LTO:-fat}
built=$target/$host/release/eagledb out=$target/optimised
rm -rf "$out"
mkdir -p "$out/counts"
# The counters are inserted before linking, so a quick link gives the same counts. Cargo's profile must be the same in both builds,
# because it is part of the names of the functions.
link_flags=(-Clto=thin -Copt-level=1)
build -Cprofile-generate
LLVM_PROFILE_FILE=$out/counts/%p.profraw eagle-server/package/train.sh "$built"
"$profdata" merge --output "$out/eagledb.profdata" "$out/counts"
rm -r "$out/counts"
link_flags=()
# By default LLVM optimises rarely run code for size, and no training runs every command in every form.
build "-Cprofile-use=$out/eagledb.profdata" -Cllvm-args=-pgso=false
install "$built" "$out/eagledb"
ls -l "$out/eagledb"
