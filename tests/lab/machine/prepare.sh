# Sourced by tests that cut the power of a virtual machine: a kernel as the distribution packages it, and a first file system with
# the server in it. Needs root to install qemu and busybox through apt, if they are not there.
#
#   prepare_tools                      or the test ends well, and says why
#   prepare_server ROOT                the server's binary into EAGLEDB_BIN; by default the dev profile is built
#   prepare_kernel WORK                sets kernel and version
#   prepare_root WORK MODULE...        WORK/root with these modules; the caller writes WORK/root/init
#   pack_root WORK                     WORK/root.cpio

skip() {
  echo "skipped: $*"
  exit 0
}

prepare_tools() {
  local tool missing
  [[ $(uname -m) == x86_64 ]] || skip "the virtual machine is an x86-64 one"
  for tool in qemu-system-x86_64 busybox cpio mkfs.ext4 depmod python3; do
    command -v $tool >/dev/null || missing=yes
  done
  [[ ${missing:-} ]] || return 0
  ((EUID == 0)) || skip "qemu is not installed, and installing it takes root"
  apt-get -qq update
  DEBIAN_FRONTEND=noninteractive apt-get -qq install --yes --no-install-recommends \
    qemu-system-x86 busybox-static cpio e2fsprogs kmod python3 || skip "qemu cannot be installed"
}

prepare_server() {
  [[ -z ${EAGLEDB_BIN:-} ]] || return 0
  (cd "$1" && cargo build --package eagledb)
  EAGLEDB_BIN=$1/target/debug/eagledb
}

prepare_kernel() {
  local work=$1 package
  # Unpacked and not installed.
  if ! compgen -G "$work/kernel/boot/vmlinuz-*" >/dev/null; then
    package=$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: \(linux-image-[0-9].*\)/\1/p' | head -n 1)
    [[ $package ]] || skip "the distribution has no kernel package"
    (cd "$work" && apt-get -qq download "$package" 2>/dev/null) || skip "the kernel package cannot be fetched"
    dpkg-deb --extract "$work/$package"*.deb "$work/kernel"
  fi
  kernel=$(compgen -G "$work/kernel/boot/vmlinuz-*" | head -n 1)
  version=${kernel##*/vmlinuz-}
  depmod --basedir "$work/kernel" "$version"
}

prepare_root() {
  local work=$1 root=$1/root applet module file library
  shift
  rm -rf "$root"
  mkdir -p "$root"/{bin,dev,proc,sys,mnt,lib64,"lib/modules/$version"}
  cp "$(command -v busybox)" "$root/bin/busybox"
  for applet in sh mount modprobe ifconfig poweroff sleep cat rm; do
    ln -s busybox "$root/bin/$applet"
  done
  for module; do
    modprobe --dirname "$work/kernel" --set-version "$version" --show-depends "$module" |
      sed -n 's/^insmod \([^ ]*\).*/\1/p'
  done | sort -u | while read -r file; do
    install -D "$file" "$root/lib/modules/$version/${file#*"/$version/"}"
  done
  cp "$work/kernel/lib/modules/$version"/modules.{builtin,builtin.modinfo,order} "$root/lib/modules/$version/"
  depmod --basedir "$root" "$version"
  # What is for debuggers would only be unpacked at each start.
  strip --strip-debug -o "$root/bin/eagledb" "$EAGLEDB_BIN" 2>/dev/null || cp "$EAGLEDB_BIN" "$root/bin/eagledb"
  ldd "$EAGLEDB_BIN" | grep -o '/[^ ]*' | while read -r library; do
    install -D "$library" "$root/$library"
  done
}

pack_root() {
  chmod +x "$1/root/init"
  (cd "$1/root" && find . | cpio --quiet --create --format=newc) >"$1/root.cpio"
}
