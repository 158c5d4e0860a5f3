# shellcheck shell=bash
# Sourced by peers.sh: unpacks packages of any release of the machine's distribution, Debian or Ubuntu, from the machine's own mirror.
# apt checks their signatures. Nothing is installed, and no root is needed.

work=$PWD/.work
family=ubuntu
own_release=$(sed -n 's/^UBUNTU_CODENAME=//p' /etc/os-release)
[[ -n $own_release ]] || family=debian own_release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)

# in_release RELEASE TOOL ARGUMENT...: runs a tool of apt as on a machine that knows only that release, and has nothing installed.
in_release() {
  local apt=$work/apt/$1 tool=$2
  shift 2
  APT_CONFIG=$apt/apt.conf "$tool" -qq -o Dir::Etc::sourcelist="$apt/sources.list" -o Dir::Etc::sourceparts=/dev/null \
    -o Dir::State::lists="$apt/lists" -o Dir::State::status="$apt/status" -o Dir::Cache="$apt/cache" -o Debug::NoLocking=1 \
    -o APT::Sandbox::User="$(id -un)" -o Acquire::Languages=none -o Acquire::Retries=2 -o Acquire::http::Timeout=30 \
    -o Acquire::Check-Valid-Until=false "$@"
}

# read_release RELEASE: fetches the lists of a release, unless that was done in the last hour.
read_release() {
  local apt=$work/apt/$1 mirror type components=main
  [[ -z $(find "$apt/updated" -mmin -60 2>/dev/null) ]] || return 0
  # The distribution's own source has the release itself, and usually its updates. Other vendors' sources name the release too.
  for type in "$own_release-updates" "$own_release" stable testing unstable sid; do
    # shellcheck disable=SC2016 # apt's own variable
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $type" | sed -n 1p)
    [[ -z $mirror ]] || break
  done
  [[ -n $mirror ]] || return 1
  [[ $family != ubuntu ]] || components+=' universe'
  mkdir -p "$apt"/{lists,cache/archives}/partial
  : >"$apt/status"
  # Of the machine's settings only proxies and certificates apply: its hooks would write outside this directory.
  { echo 'Dir::Etc::parts "/dev/null";' && apt-config dump Acquire::http Acquire::https; } >"$apt/apt.conf"
  for type in deb deb-src; do
    echo "$type [signed-by=/usr/share/keyrings/$family-archive-keyring.gpg arch=$(dpkg --print-architecture)] $mirror $1 $components"
  done >"$apt/sources.list"
  in_release "$1" apt-get update --error-on=any >&2 && touch "$apt/updated"
}

# offered_version RELEASE PACKAGE: without the distribution's epoch and revision.
offered_version() {
  in_release "$1" apt-cache show --no-all-versions "$2" 2>/dev/null | sed -nE 's/^Version: ([0-9]+:)?([0-9.]+).*/\2/p'
}

# unpack RELEASE DIRECTORY PACKAGE...: with all their dependencies. They bring their own C library, so they run on any release.
unpack() {
  local release=$1 into=$2 package
  shift 2
  in_release "$release" apt-get install --yes --download-only --no-install-recommends "$@" >&2
  mkdir -p "$into/root/usr/lib"
  ln -s usr/lib "$into/root/lib"
  for package in "$work/apt/$release"/cache/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C "$into/root"
    rm "$package"
  done
}

# wrap DIRECTORY NAME FILE [VARIABLE=VALUE...]: writes DIRECTORY/bin/NAME, which runs an unpacked program with the unpacked libraries.
wrap() {
  local root=$1/root script=$1/bin/$2 file=$3 loader
  shift 3
  loader=("$root"/usr/lib/*-linux-*/ld-linux*.so.*)
  # shellcheck disable=SC2016 # a variable of that script
  printf '#!/bin/sh\nexec env %s "%s" --argv0 "$0" --library-path "%s" "%s" "$@"\n' \
    "${*@Q}" "${loader[0]}" "${loader[0]%/*}" "$root/usr/bin/$file" >"$script"
  chmod +x "$script"
}

# unpack_source RELEASE DIRECTORY PACKAGE: the tree of the package's authors, without the distribution's patches.
unpack_source() {
  mkdir "$2/package"
  (cd "$2/package" && in_release "$1" apt-get source --tar-only "$3" >/dev/null)
  tar -xf "$2"/package/*.orig.tar.*z --strip-components 1 -C "$2"
  rm -r "$2/package"
}
