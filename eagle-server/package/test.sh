#!/usr/bin/env bash
# Installs the Debian package into a fresh Debian, and uses what is there then, as its service would. Needs root and debootstrap.
#
# usage: eagle-server/package/test.sh PACKAGE.deb
#   MIRROR  the package mirror to take Debian from; default: the machine's own
set -euo pipefail
package=$(realpath "$1")
mirror=${MIRROR:-$({
  sed -n 's/^URIs: *//p; s/^deb \(\[[^]]*\] \)\?\([^ ]*\).*/\2/p' \
    /etc/apt/sources.list.d/debian.sources /etc/apt/sources.list 2>/dev/null || true
} | head -n 1)}
port=17390
work=$(mktemp -d)
root=$work/root
server=
finish() {
  [[ -z $server ]] || kill "$server" 2>/dev/null || true
  wait
  rm -rf "$work"
}
trap finish EXIT

say() { echo "== $*"; }
fail() { echo "FAILED: $*" >&2 && exit 1; }

((EUID == 0)) || fail "this needs root"
command -v debootstrap >/dev/null || fail "this needs debootstrap: apt-get install debootstrap"

say "a fresh Debian"
debootstrap --variant=minbase --include=adduser,libssl3,redis-tools,man-db bookworm "$root" "$mirror" >"$work/log" || {
  tail "$work/log" && exit 1
}
cp "$package" "$root/eagledb.deb"

say "installing"
chroot "$root" dpkg --install /eagledb.deb
chroot "$root" getent passwd eagledb >/dev/null || fail "no user"
chroot "$root" man --where eagledb >/dev/null || fail "no manual page"
[[ -s $root/usr/share/eagledb/monitoring/alerts.yml ]] || fail "no alert rules"
# shellcheck disable=SC2016
chroot "$root" bash -c 'source /usr/share/bash-completion/completions/eagledb
  COMP_WORDS=(eagledb --maxmem) COMP_CWORD=1; _eagledb; [[ " ${COMPREPLY[*]} " == *" --maxmemory "* ]]' ||
  fail "directives are not completed"

# The service's own command, as its user, with another port: the fresh Debian shares the machine's.
serve() {
  local command
  command=$(sed -n 's/^ExecStart=//p' "$root/lib/systemd/system/eagledb.service")
  mkdir -p "$root/run/eagledb" && chroot "$root" chown eagledb: /run/eagledb
  # shellcheck disable=SC2086
  chroot --userspec eagledb:eagledb "$root" ${command/--supervised systemd/} --port $port &
  server=$!
  for _ in {1..300}; do
    [[ $(use ping 2>/dev/null) == PONG ]] && return
    sleep 0.1
  done
  cat "$root/var/log/eagledb/eagledb.log"
  fail "the server does not answer"
}
stop() {
  kill "$server"
  wait "$server" || fail "the server's end"
  server=
}
use() { chroot "$root" redis-cli -p $port "$@"; }

say "serving"
serve
[[ $(use set key value) == OK ]] || fail "SET"
[[ $(use config get appendonly) == *yes ]] || fail "the preset"
[[ $(use config rewrite) == OK ]] || fail "CONFIG REWRITE"
stop
serve
[[ $(use get key) == value ]] || fail "the data are not there again"
stop

say "installing again after a removal"
# No systemd runs here. Its stand-in records the orders, and says that only the server is enabled.
mkdir -p "$root/run/systemd/system"
install /dev/stdin "$root/usr/bin/systemctl" <<'END'
#!/bin/sh
echo "$*" >>/orders
[ "$2" != is-enabled ] || [ "$3" = eagledb.service ]
END
chroot "$root" dpkg --remove eagledb
chroot "$root" dpkg --install /eagledb.deb
[[ $(grep ^enable "$root/orders") == "enable --now eagledb.service" ]] || fail "the services are not as before"

say "removing"
chroot "$root" dpkg --remove eagledb
[[ -f $root/var/lib/eagledb/eagle.pool ]] || fail "removing the package took the data"
chroot "$root" dpkg --purge eagledb
[[ ! -e $root/var/lib/eagledb ]] || fail "purging left the data"
say "all well"
