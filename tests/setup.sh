#!/usr/bin/env bash
# Installs the system's packages that the build and `tests/run.sh all` need. None of them starts a service. Without root it only
# prints the command. `tests/setup.sh build` is for the build alone.
set -euo pipefail
PATH+=:/usr/sbin:/sbin

missing=()
# needs TOOL=PACKAGE...
needs() {
  local tool
  for tool; do
    command -v "${tool%=*}" >/dev/null || missing+=("${tool#*=}")
  done
}

needs cc=gcc pkg-config=pkg-config
pkg-config --exists openssl 2>/dev/null || missing+=(libssl-dev)
if [[ $* != build ]]; then
  needs openssl=openssl ps=procps xz=xz-utils redis-cli=redis-tools
  # For Python clients, counted instructions and system calls, and networks that are cut.
  needs python3=python3 valgrind=valgrind strace=strace ip=iproute2 nft=nftables setpriv=util-linux
  # For disks that fail or fill up.
  needs mkfs.ext4=e2fsprogs mkfs.xfs=xfsprogs mkfs.btrfs=btrfs-progs losetup=mount
  python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
fi
((${#missing[@]})) || exit 0
if ((EUID != 0)); then
  echo "Packages are missing. As root, run: apt-get install ${missing[*]}" >&2
  exit 1
fi
apt-get -qq update
DEBIAN_FRONTEND=noninteractive apt-get -qq install --yes --no-install-recommends "${missing[@]}"
