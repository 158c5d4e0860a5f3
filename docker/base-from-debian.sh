#!/usr/bin/env bash
# Builds the images of compose.yml where no image can be pulled: the base is a minimal Debian made
# from packages by debootstrap(8), the binary is the one this machine builds.
#
#   docker/base-from-debian.sh              (as root; EAGLEDB_BIN names a binary that is built already)
#   docker-compose --file docker/compose.yml up --no-build
#
# With --bases it makes only the two bases, the second with this machine's Rust and crates, and the Dockerfile builds the binary:
#
#   DEBIAN_IMAGE=eagledb-debian RUST_IMAGE=eagledb-rust docker-compose --file docker/compose.yml up --build
#
# The Docker engine comes with the package docker.io; where no init system starts it, run `dockerd`.
# MIRROR is the package mirror to take the base from; default: the machine's own.
set -euo pipefail
cd "$(dirname "$0")/.."
# Of the two places, few machines have both.
mirror=${MIRROR:-$({
  sed -n 's/^URIs: *//p; s/^deb \(\[[^]]*\] \)\?\([^ ]*\).*/\2/p' \
    /etc/apt/sources.list.d/debian.sources /etc/apt/sources.list 2>/dev/null || true
} | head -n 1)}
[[ -n $mirror ]] || { echo "no package mirror found: set MIRROR" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# import_base IMAGE OPTION...
import_base() {
  tar -C "$work/$1" --exclude='./var/cache/apt/archives/*.deb' --exclude='./var/lib/apt/lists/*' -c . | docker import "${@:2}" - "$1"
}

if ! docker image inspect eagledb-debian >/dev/null 2>&1; then
  debootstrap --variant=minbase --include=ca-certificates,libssl3,redis-tools bookworm "$work/eagledb-debian" "$mirror"
  import_base eagledb-debian
fi

if [[ ${1:-} == --bases ]]; then
  root=$work/eagledb-rust
  debootstrap --variant=minbase --include=gcc,libc6-dev,libssl-dev,pkgconf,python3,rsync bookworm "$root" "$mirror"
  cargo fetch --locked --target "$(rustc --print host-tuple)"
  mkdir -p "$root/rust" "$root/cargo/registry"
  cp --archive "$(rustc --print sysroot)"/{bin,lib} "$root/rust"
  cp --archive "${CARGO_HOME:-$HOME/.cargo}"/registry/{cache,index} "$root/cargo/registry"
  # CARGO_PROFILE_RELEASE_OPT_LEVEL and the like apply in the image too.
  profile=$(env | sed -n '/^CARGO_PROFILE_/p' | tr '\n' ' ')
  import_base eagledb-rust --change "ENV PATH=/rust/bin:/usr/sbin:/usr/bin CARGO_HOME=/cargo CARGO_NET_OFFLINE=true $profile"
  exit
fi

if [[ -z ${EAGLEDB_BIN:-} ]]; then
  cargo build --release --locked --package eagledb
  EAGLEDB_BIN=${CARGO_TARGET_DIR:-target}/release/eagledb
fi
DEBIAN_IMAGE=eagledb-debian docker/image-from-binary.sh "$EAGLEDB_BIN" eagledb
