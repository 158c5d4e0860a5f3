#!/usr/bin/env bash
# shellcheck source-path=SCRIPTDIR
# Fetches the reference servers and their test suites into redis-tests/.work (git-ignored), and prints the directory. It installs
# nothing, and needs no root. README.md says where each comes from.
#
# usage: redis-tests/peers.sh [--SERIES | --suite SERIES | --tcl | --phpredis | --seaweedfs | --helm | --compose | --cargo-deny]
#   --SERIES   the server and the tools of redis-7.0, redis-8.0, redis-8.8 or valkey-9.1, in any patch release.
#              Without an option, those of redis-8.0 and valkey-9.1
#   --suite    the source tree with the test suite
#   --tcl      Tcl 8.6 with TLS; the directory is empty if the machine has that
#   --phpredis PHP with that client library in `bin`, and its tests in `source`
#   --seaweedfs  an S3 store, for the tests of buckets
#   --helm, --compose  Helm and Docker Compose, which render the files in docker/ for their tests
#   --cargo-deny  the checker of dependencies
#   PEERS_RELEASES  the distribution's releases to look in, in place of the usual ones
#
# The exit code is 3 if the releases were read, and none has the series.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")"
source ./packages.sh
not_offered=3

# The releases that may have a series, the newest first. Those with a name keep their versions.
declare -A releases_of=(
  [debian/redis-7.0]=bookworm [debian/redis-8.0]='unstable testing trixie' [debian/valkey-9.1]='unstable testing stable'
  [debian/redis-8.6]='experimental unstable testing'
  [ubuntu/redis-7.0]=noble [ubuntu/redis-8.0]=resolute
)
# conda-forge keeps all versions, but has no suites.
declare -A conda_package_of=([redis-8.8]=redis-server=8.8.0 [valkey-9.1]=valkey-server=9.1.0)

# No package has the suite of Redis 8.8, so the newest one stands in.
declare -A suite_series_of=([redis-8.8]=redis-8.6)

# release_with SERIES
release_with() {
  local release status=$not_offered
  for release in ${PEERS_RELEASES-${releases_of[$family/$1]-}}; do
    if ! read_release "$release"; then
      status=1
    elif [[ $(offered_version "$release" "${1%-*}-tools") == "${1#*-}".* ]]; then
      echo "$release"
      return 0
    fi
  done
  return $status
}

# fail SUBJECT STATUS
fail() {
  echo "peers.sh: $1 cannot be fetched on this machine" >&2
  exit "$2"
}

# fetch_programs DIRECTORY SERIES. The server is the checker's file under another name, so the package with the service is not needed.
fetch_programs() {
  local name=${2%-*} release tool status=0
  if [[ $2 == redis-7.0 && $(redis-check-rdb --version 2>/dev/null) == *' 7.0.15' ]]; then
    mkdir "$1/bin"
    ln -s "$(command -v redis-check-rdb)" "$1/bin/redis-server"
    for tool in cli benchmark check-aof check-rdb; do
      ln -s "$(command -v "redis-$tool")" "$1/bin/"
    done
    return
  fi
  release=$(release_with "$2") || status=$?
  if ((status == 0)); then
    unpack "$release" "$1" "$name-tools"
    mkdir "$1/bin"
    wrap "$1" "$name-server" "$name-check-rdb"
    for tool in cli benchmark check-aof check-rdb; do
      wrap "$1" "$name-$tool" "$name-$tool"
    done
  elif [[ -v conda_package_of[$2] ]] && command -v micromamba >/dev/null; then
    fetch_conda "$1" "${conda_package_of[$2]}"
  else
    fail "$2${conda_package_of[$2]:+ (from conda-forge, by micromamba)}" $status
  fi
}

# fetch_conda DIRECTORY PACKAGE
fetch_conda() {
  command -v micromamba >/dev/null || fail "$2 (from conda-forge, by micromamba)" $not_offered
  # It would list the environment in the home directory.
  HOME=$work/conda micromamba create --yes --quiet --prefix "$1/root" --channel conda-forge "$2" >&2
  ln -s root/bin "$1/bin"
}

# fetch_suite DIRECTORY SERIES
fetch_suite() {
  local name=${2%-*} release programs
  release=$(release_with "${suite_series_of[$2]-$2}") || fail "the suite of $2" $?
  programs=$(fetched programs "$2")
  unpack_source "$release" "$1" "$name"
  offered_version "$release" "$name-tools" >"$1/version"
  # Some files call the tools by their place in the source tree. Valkey's suite does not start without a server there.
  ln -s "$programs/bin/$name"-{server,cli,benchmark} "$1/src/"
}

# fetch_tcl DIRECTORY
fetch_tcl() {
  local release
  mkdir "$1/bin"
  ! tclsh8.6 <<<'exit [catch {package require tls}]' 2>/dev/null || return 0
  release=$(release_with redis-7.0) || fail Tcl $?
  unpack "$release" "$1" tcl8.6 tcl-tls
  wrap "$1" tclsh8.6 tclsh8.6 "TCL_LIBRARY=$1/root/usr/share/tcltk/tcl8.6" "TCLLIBPATH={$(echo "$1"/root/usr/lib/tcltk/*-linux-*)}"
}

# fetch_phpredis DIRECTORY
fetch_phpredis() {
  local release modules
  release=$(release_with redis-7.0) || fail phpredis $?
  unpack "$release" "$1" php-cli php-redis
  mkdir "$1/bin" "$1/source"
  unpack_source "$release" "$1/source" php-redis
  modules=("$1"/root/usr/lib/php/*/redis.so)
  printf 'extension_dir="%s"\nextension=igbinary\nextension=redis\n' "${modules[0]%/*}" >"$1/php.ini"
  wrap "$1" php "$(basename "$1"/root/usr/bin/php?.?)" "PHPRC=$1" PHP_INI_SCAN_DIR=
}

# fetched KIND NAME: prints the directory that fetch_KIND has filled, now or earlier.
fetched() {
  local into
  # Checkouts may share the directory by a link.
  into=$(realpath "$work/fetched")/$1/$2
  # The wrappers have the directory's path, so a checkout that has moved fetches again.
  if [[ $(cat "$into/complete" 2>/dev/null) != "$into" ]]; then
    rm -rf "$into" && mkdir -p "$into"
    "fetch_$1" "$into" "$2"
    echo "$into" >"$into/complete"
  fi
  echo "$into"
}

mkdir -p "$work/fetched/later/bin"
# Several tests may ask at the same time.
exec 9>"$work/peers.lock"
flock 9
case ${1:-} in
  --redis-7.0 | --redis-8.[08] | --valkey-9.1) directory=$(fetched programs "${1#--}")/bin ;;
  --suite) directory=$(fetched suite "$2") ;;
  --tcl) directory=$(fetched tcl 8.6)/bin ;;
  --phpredis) directory=$(fetched phpredis 5) ;;
  --seaweedfs) directory=$(fetched conda seaweedfs=4.18)/bin ;;
  --helm) directory=$(fetched conda kubernetes-helm=4.2)/bin ;;
  --compose) directory=$(fetched conda docker-compose=5.5)/bin ;;
  --cargo-deny) directory=$(fetched conda cargo-deny=0.19)/bin ;;
  '')
    directory=$work/fetched/later/bin
    for series in redis-8.0 valkey-9.1; do
      programs=$(fetched programs $series)
      ln -sf "$programs/bin/${series%-*}"-{server,cli,benchmark} "$directory"
    done
    ;;
  *) sed -n '3,/^set/{/^#/p}' peers.sh && exit 2 ;;
esac
echo "$directory"
