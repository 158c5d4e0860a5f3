#!/usr/bin/env bash
# Installs what tests need beyond the Rust toolchain: `tests/setup.sh [PHASE...]`, by default for all phases of run.sh.
# Only what is missing is installed, through apt, which needs root. Where nothing is missing it needs no rights.
set -euo pipefail
cd "$(dirname "$0")"
phases=" ${*:-api unit integration redis} "

missing=()
# needs TOOL=PACKAGE...
needs() {
  local tool
  for tool; do
    command -v "${tool%=*}" >/dev/null || missing+=("${tool#*=}")
  done
}

# For the build, and so for every phase.
needs cc=gcc pkg-config=pkg-config
pkg-config --exists openssl 2>/dev/null || missing+=(libssl-dev)
# The reference that replies are compared with, and its tools.
reference=(redis-server=redis-server redis-cli=redis-tools redis-benchmark=redis-tools)
compares=
case $phases in
  *" unit "* | *" integration "* | *" redis "*) compares=yes ;;
esac
# openssl is for certificates, and for Redis's suite with TLS.
[[ -z $compares ]] || needs "${reference[@]}" openssl=openssl
[[ $phases != *" api "* ]] || needs python3=python3
[[ $phases != *" redis "* ]] || needs tclsh=tcl
[[ $phases != *" redis "* ]] || tclsh <<<'exit [catch {package require tls}]' 2>/dev/null || missing+=(tcl-tls)
if [[ $phases == *" integration "* ]]; then
  # For Python clients, counted instructions and networks that are cut.
  needs python3=python3 valgrind=valgrind ip=iproute2 nft=nftables setpriv=util-linux timeout=coreutils
  # For disks that fail or fill up.
  needs mkfs.ext4=e2fsprogs mkfs.xfs=xfsprogs mkfs.btrfs=btrfs-progs losetup=mount
  python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
fi
if ((${#missing[@]})); then
  as_root=()
  ((EUID == 0)) || as_root=(sudo)
  "${as_root[@]}" apt-get -qq update
  DEBIAN_FRONTEND=noninteractive "${as_root[@]}" apt-get -qq install --yes "${missing[@]}"
  # The package starts a server of its own, which nobody here asked for.
  [[ " ${missing[*]} " != *" redis-server "* ]] || "${as_root[@]}" service redis-server stop 2>/dev/null || true
fi
if [[ $compares ]] && ! redis-server --version | grep -q 'v=7\.0\.15'; then
  echo "warning: the reference should be redis-server 7.0.15, this is $(redis-server --version)" >&2
fi
if [[ $phases == *" integration "* ]]; then
  cases/clients/venv.sh
  # The later references. Without one, its tests are skipped, and fail in CI.
  ../redis-tests/peers.sh >/dev/null || true
  ../redis-tests/peers.sh --redis-8.8 >/dev/null || true
fi
