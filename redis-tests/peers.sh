#!/usr/bin/env bash
# Unpacks the Redis and the Valkey of Debian's unstable suite into redis-tests/.work (git-ignored). Prints the folder that has
# their servers, command-line clients and benchmarks. They bring their own C library, so they run on an older Debian.
#
# usage: redis-tests/peers.sh [--suite NAME-VERSION | --redis-8.8]
#   --redis-8.8  Redis 8.8 of conda-forge instead, through micromamba.
#   --suite      also the source package with the test suite, such as valkey-9.1.2. Fails if unstable offers another version.
#
# The mirror is that of the machine's own release. Nothing is installed, and nothing outside .work changes.
set -euo pipefail
cd "$(dirname "$0")"
work=$PWD/.work
peers=$work/peers
mkdir -p "$work"
# Several runs may want them at the same time.
exec 9>"$work/peers.lock"
flock 9

fail() {
  echo "peers.sh: $1" >&2
  exit 1
}

# unstable ARGUMENT...: apt-get, as on a machine that has nothing but that suite, and nothing installed.
unstable() {
  local apt=$work/unstable
  apt-get -qq -o Dir::Etc::sourcelist="$apt/sources.list" -o Dir::Etc::sourceparts=/dev/null -o Dir::State::lists="$apt/lists" \
    -o Dir::State::status="$apt/status" -o Dir::Cache="$apt/cache" -o Debug::NoLocking=1 -o APT::Sandbox::User="$(id -un)" \
    -o Acquire::Languages=none -o Acquire::Retries=1 -o Acquire::http::Timeout=30 -o Acquire::Check-Valid-Until=false "$@" >&2
}

# update: reads what the suite offers, unless that was done in the last hour.
update() {
  local apt=$work/unstable release mirror type
  [[ -z $(find "$apt/updated" -mmin -60 2>/dev/null) ]] || return 0
  release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
  # shellcheck disable=SC2016 # apt's own variables
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $release" | sed -n 1p)
  [[ -n $mirror ]] || fail "this machine has no Debian mirror among its package sources"
  mkdir -p "$apt"/{lists,cache/archives}/partial
  : >"$apt/status"
  for type in deb deb-src; do
    echo "$type [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror sid main"
  done >"$apt/sources.list"
  unstable update --error-on=any || fail "Debian's unstable suite can't be reached"
  touch "$apt/updated"
}

# wrap NAME FILE: a script that runs FILE with the unpacked libraries. The server is the checker's file under another name.
wrap() {
  local loader=("$peers"/root/usr/lib/*/ld-linux*.so.*)
  printf '#!/bin/sh\nexec "%s" --argv0 %s --library-path "%s" "%s" "$@"\n' \
    "${loader[0]}" "$1" "${loader[0]%/*}" "$peers/root/usr/bin/$2" >"$peers/bin.new/$1"
  chmod +x "$peers/bin.new/$1"
}

fetch_programs() {
  local package name archives=$work/unstable/cache/archives
  update
  unstable install --yes --download-only --no-install-recommends redis-tools valkey-tools || fail "the programs can't be fetched"
  rm -rf "$peers"
  mkdir -p "$peers"/{root,bin.new}
  for package in "$archives"/{lib,zlib,redis-tools,valkey-tools}*.deb; do
    dpkg-deb -x "$package" "$peers/root"
  done
  rm "$archives"/*.deb
  for name in redis valkey; do
    wrap $name-server $name-check-rdb
    wrap $name-cli $name-cli
    wrap $name-benchmark $name-benchmark
  done
  mv "$peers/bin.new" "$peers/bin"
}

# fetch_suite NAME VERSION
fetch_suite() {
  local into=$work/unstable/$1 tool offered
  update
  rm -rf "$into" && mkdir "$into"
  (cd "$into" && unstable source --download-only "$1" 2>/dev/null) || fail "the source package $1 can't be fetched"
  offered=("$into"/*.orig.tar.*z)
  [[ ${offered[0]##*/} == "$1_$2".orig.* ]] || fail "Debian's unstable suite offers ${offered[0]##*/}, not $1 $2"
  [[ -d $peers/bin ]] || fetch_programs
  mkdir "$into/tree"
  tar -xf "${offered[0]}" --strip-components 1 -C "$into/tree"
  # Some files call the tools by their place in the source tree. Valkey's suite does not start without a server there.
  for tool in server cli benchmark; do
    ln -s "$peers/bin/$1-$tool" "$into/tree/src/"
  done
  mv "$into/tree" "$work/$1-$2"
  rm -r "$into"
}

fetch_redis_8_8() {
  local into=$work/redis-8.8
  if [[ ! -e $into/complete ]]; then
    command -v micromamba >/dev/null || fail "Redis 8.8 comes from conda-forge, and micromamba is not installed"
    rm -rf "$into"
    micromamba create --yes --quiet --prefix "$into" --channel conda-forge redis-server=8.8.0 >&2 || fail "Redis 8.8 can't be fetched"
    touch "$into/complete"
  fi
  echo "$into/bin"
}

case ${1:-} in
  '') ;;
  --redis-8.8) fetch_redis_8_8; exit ;;
  --suite) [[ -d $work/$2 ]] || fetch_suite "${2%-*}" "${2##*-}" ;;
  *) sed -n '2,/^set/{/^#/p}' peers.sh && exit 2 ;;
esac
[[ -d $peers/bin ]] || fetch_programs
echo "$peers/bin"
