#!/usr/bin/env bash
# Installs the system's packages that the build and `tests/run.sh all` need. None of them starts a service. Without root it only
# prints the command.
#
# usage: tests/setup.sh [--check] [build | openssl]
#   --check  install nothing, even as root
#   build    only what `cargo quick` and the quick set need
#   openssl  only what a build with TLS needs
set -euo pipefail
PATH+=:/usr/sbin:/sbin

# fail LINE...
fail() {
  printf '%s\n' "$@" >&2
  exit 1
}

only_checks=no
[[ ${1:-} != --check ]] || { only_checks=yes && shift; }
case $(uname -sm) in
  'Linux x86_64' | 'Linux aarch64') ;;
  *) fail "EagleDB needs Linux on x86-64 or 64-bit ARM, and this is $(uname -sm). Use a container or a virtual machine." ;;
esac
command -v cargo >/dev/null || echo "cargo is not on the PATH. Install Rust 1.100 or newer, for example by rustup." >&2

# By their names in Debian.
missing=()
# needs TOOL=PACKAGE...
needs() {
  local tool
  for tool; do
    command -v "${tool%=*}" >/dev/null || missing+=("${tool#*=}")
  done
}

cc -E - <<<'#include <stdio.h>' &>/dev/null || missing+=(gcc libc6-dev)
# With these variables, the build finds OpenSSL without pkg-config.
if [[ $* != build && -z ${OPENSSL_DIR:-}${OPENSSL_INCLUDE_DIR:-} ]]; then
  needs pkg-config=pkg-config
  pkg-config --exists openssl 2>/dev/null || missing+=(libssl-dev)
fi
if (($# == 0)); then
  needs git=git openssl=openssl ps=procps xz=xz-utils redis-cli=redis-tools
  # For Python clients, counted instructions and system calls, and networks that are cut.
  needs python3=python3 valgrind=valgrind strace=strace ip=iproute2 nft=nftables setpriv=util-linux
  # For disks that fail or fill up.
  needs mkfs.ext4=e2fsprogs mkfs.xfs=xfsprogs mkfs.btrfs=btrfs-progs losetup=mount
  # For `locale-collate`.
  [[ -e /usr/share/i18n/locales/en_US ]] || missing+=(locales)
  # For the status page.
  needs chromium=chromium
  python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
  command -v micromamba >/dev/null ||
    echo "micromamba is not on the PATH, and this script does not install it. It fetches Redis 8.8, SeaweedFS, Helm, Compose and" \
      "cargo-deny from conda-forge. Without it, the checks that need those are skipped, or fail with CI=true." >&2
fi
((${#missing[@]})) || exit 0

if ! command -v apt-get >/dev/null; then
  packages=${missing[*]}
  if (($#)) && command -v dnf >/dev/null; then
    packages=${packages/libc6-dev/glibc-devel} packages=${packages/libssl-dev/openssl-devel}
    fail "Packages are missing. As root, run: dnf install ${packages/pkg-config/pkgconf-pkg-config}"
  fi
  fail "Packages are missing. Their names in Debian are: $packages"
fi
[[ $EUID == 0 && $only_checks == no ]] || fail "Packages are missing. As root, run: apt-get install ${missing[*]}"
apt-get -qq update
DEBIAN_FRONTEND=noninteractive apt-get -qq install --yes --no-install-recommends "${missing[@]}"
