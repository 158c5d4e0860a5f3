# shellcheck shell=bash disable=SC2034
# Sourced by scripts that build EagleDB for 64-bit ARM and run it. On another machine that takes a cross compiler, the C library
# for ARM, qemu-user, and Rust's standard library for the target; what is missing is installed, through apt (as root) and rustup.
# Such a machine has no libssl for ARM, so OpenSSL is built from source into the binary, with make and perl.
#
#   prepare_arm                  or says what cannot be had, and fails
#   prepare_arm_rust             the same for Rust's standard library, which only builds need
#   build_arm PACKAGE OPTION...  cargo build; sets built to the folder with the result
#
# Afterwards cargo finds the linker, and runs tests for the target; runner is what a program for ARM is run with (empty on an ARM
# machine), and tools the prefix of strip and objdump.

target=aarch64-unknown-linux-gnu
runner=()
tools=

prepare_arm() {
  local tool missing=
  if [[ $(uname -m) != aarch64 ]]; then
    for tool in aarch64-linux-gnu-gcc qemu-aarch64 make perl; do
      command -v $tool >/dev/null || missing=yes
    done
    [[ -e /usr/aarch64-linux-gnu/lib/ld-linux-aarch64.so.1 ]] || missing=yes
    if [[ $missing ]]; then
      ((EUID == 0)) || { echo "the cross compiler and qemu-user are not installed, and installing them takes root" >&2; return 1; }
      apt-get -qq update
      DEBIAN_FRONTEND=noninteractive apt-get -qq install --yes --no-install-recommends \
        gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user make perl >/dev/null ||
        { echo "the cross compiler and qemu-user cannot be installed" >&2; return 1; }
    fi
    runner=(qemu-aarch64)
    export QEMU_LD_PREFIX=/usr/aarch64-linux-gnu
    tools=aarch64-linux-gnu-
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=${tools}gcc
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER="${runner[*]}"
  fi
}

prepare_arm_rust() {
  [[ -d $(rustc --print target-libdir --target $target) ]] || rustup target add $target ||
    { echo "Rust's standard library for $target cannot be had" >&2; return 1; }
}

build_arm() {
  local package=$1 profile=debug features=()
  shift
  prepare_arm_rust
  [[ -z $tools ]] || features=(--features vendored-openssl)
  [[ " $* " != *" --release "* ]] || profile=release
  cargo build --locked --package "$package" --target $target "${features[@]}" "$@"
  built=${CARGO_TARGET_DIR:-target}/$target/$profile
}
