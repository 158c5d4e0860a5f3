#!/usr/bin/env bash
# Builds what users install: a Debian package and a tarball, both with a stripped binary.
#
# usage: eagle-server/package/build.sh [FOLDER]     (default: target/package)
#   ARCHITECTURE  amd64 or arm64, as Debian calls them; by default this machine's. For arm64 elsewhere see arm.sh
#   EAGLEDB_BIN   a binary for it that is built already; otherwise optimise.sh builds one, or where it cannot, the release profile
#   FEATURES      vendored-openssl builds OpenSSL into the binary, which then needs no libssl
set -euo pipefail
umask 022
out=${1:+$(realpath --canonicalize-missing "$1")}
[[ -z ${EAGLEDB_BIN:-} ]] || EAGLEDB_BIN=$(realpath "$EAGLEDB_BIN")
files=$(realpath "$(dirname "$0")")/files
cd "$files/../../.."
source eagle-server/package/arm.sh
out=$(realpath --canonicalize-missing "${out:-${CARGO_TARGET_DIR:-target}/package}")
own=$(dpkg --print-architecture)
architecture=${ARCHITECTURE:-$own}
case $architecture in
  "$own") machine=$(uname -m) ;;
  arm64) machine=aarch64 && prepare_arm ;;
  *) echo "packages for $architecture are built on such a machine only" >&2 && exit 2 ;;
esac
if [[ -z ${EAGLEDB_BIN:-} ]]; then
  if [[ $architecture != "$own" ]]; then
    build_arm eagledb --release
  elif eagle-server/package/optimise.sh --check; then
    eagle-server/package/optimise.sh
    built=${CARGO_TARGET_DIR:-target}/optimised
  else
    echo "so this is a plain release build, which is slower" >&2
    cargo build --release --locked --package eagledb --features "${FEATURES:-}"
    built=${CARGO_TARGET_DIR:-target}/release
  fi
  EAGLEDB_BIN=$built/eagledb
fi
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The directives that can be completed are those the binary knows.
directives() {
  "${runner[@]}" "$work/eagledb" --port 0 --unixsocket "$work/socket" --dir "$work" --pool-path "" --save "" >"$work/log" &
  local server=$!
  for _ in {1..300}; do
    redis-cli -s "$work/socket" ping 2>/dev/null | grep -q PONG && break
    sleep 0.1
  done
  redis-cli -s "$work/socket" config get '*' | sed -n '1~2s/^/--/p' | sort | tr '\n' ' '
  kill $server
  wait $server
}

# install_pages FOLDER [FILE]: the README, or FILE, with all that it links to, at the same places as here.
install_pages() {
  local folder=$1 file=${2:-README.md} link
  [[ ! -e $folder/$file ]] || return 0
  install -D --mode 644 "$file" "$folder/$file"
  [[ $file == *.md ]] || return 0
  while read -r link; do
    install_pages "$folder" "$(realpath --relative-to . "$(dirname "$file")/$link")"
  done < <(grep -oP '\]\(\K[^)#: ]+(?=[)#])' "$file")
}

# install_manual FOLDER PROGRAM: the pages. In place of the build from source, the README starts the program that is there.
install_manual() {
  install_pages "$1"
  {
    sed '/^## Run it$/q' README.md
    echo
    sed "s|@PROGRAM@|$2|" "$files/start.md"
    echo
    sed -n '/^A \[preset\]/,$p' README.md
  } >"$1/README.md"
  grep -q '^## Manual$' "$1/README.md" || { echo "the README's first sections have changed" >&2 && exit 1; }
}

"${tools}strip" --output-file="$work/eagledb" "$EAGLEDB_BIN"
completion=$(sed "s/@DIRECTIVES@/$(directives)/" "$files/eagledb.bash")

# The same files for both, at their places in the package.
root=$work/root
install -D --mode 755 "$work/eagledb" "$root/usr/bin/eagledb"
install -D --mode 644 "$files/eagledb.conf" "$root/etc/eagledb/eagledb.conf"
install -D --mode 644 "$files/eagledb.logrotate" "$root/etc/logrotate.d/eagledb"
install -D --mode 644 --target-directory "$root/lib/systemd/system" "$files"/*.service
install -D --mode 644 LICENSE "$root/usr/share/doc/eagledb/copyright"
eagle-server/package/notices.py >"$work/NOTICES"
install --mode 644 "$work/NOTICES" "$root/usr/share/doc/eagledb/"
install_manual "$root/usr/share/doc/eagledb" eagledb
install -D --mode 644 --target-directory "$root/usr/share/eagledb/monitoring" eagle-server/package/monitoring/*
install -D --mode 644 /dev/stdin "$root/usr/share/bash-completion/completions/eagledb" <<<"$completion"
install -D --mode 644 /dev/stdin "$root/usr/share/man/man1/eagledb.1.gz" < <(gzip -9n <"$files/eagledb.1")

mkdir -p "$out" "$work/tar"
name=eagledb-$version-linux-$machine
mkdir "$work/tar/$name"
cp "$work/eagledb" "$files/eagledb.conf" "$files"/*.service "$files/eagledb.1" LICENSE "$work/NOTICES" "$work/tar/$name"
cp -r eagle-server/package/monitoring "$work/tar/$name"
install_manual "$work/tar/$name" ./eagledb
tar --create --gzip --owner 0 --group 0 --mode go=u-w --directory "$work/tar" --file "$out/$name.tar.gz" "$name"

mkdir "$root/DEBIAN"
for script in postinst prerm postrm; do
  install --mode 755 "$files/$script" "$root/DEBIAN/"
done
printf '%s\n' /etc/eagledb/eagledb.conf /etc/logrotate.d/eagledb >"$root/DEBIAN/conffiles"
# linked_version PREFIX: of a library that the binary was linked with, the newest of the versions that its symbols name.
linked_version() {
  "${tools}objdump" -T "$work/eagledb" | sed -n "s/.*[ (]$1_\([0-9][0-9.]*\).*/\1/p" | sort --version-sort | tail -n 1
}
libc=$(linked_version GLIBC)
# Empty if OpenSSL is in the binary.
libssl=$(linked_version OPENSSL)
cat >"$root/DEBIAN/control" <<CONTROL
Package: eagledb
Version: $version
Architecture: $architecture
Maintainer: EagleDB developers <eagledb@localhost>
Installed-Size: $(du --summarize --block-size 1024 "$root" | cut -f 1)
Depends: libc6 (>= $libc), libgcc-s1, ${libssl:+libssl${libssl%%.*} (>= $libssl), }adduser
Recommends: ca-certificates, redis-tools
Suggests: bash-completion, logrotate
Section: database
Priority: optional
Description: persistent server that speaks the protocol of Redis and Redis Cluster
 Clients of Redis use it as it is, alone or as a node of a cluster that it shares
 with redis-server. Its data live in a memory-mapped pool, survive a crash of the
 server, and are served by all processor cores.
CONTROL
dpkg-deb --build --root-owner-group "$root" "$out/eagledb_${version}_$architecture.deb" >/dev/null
ls -l "$out"
