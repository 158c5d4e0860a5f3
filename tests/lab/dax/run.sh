#!/usr/bin/env bash
# The pool on persistent memory: a small virtual machine, half of whose memory is declared persistent (and lies in a
# file of this machine), an ext4 file system mounted with DAX on it, and EagleDB in that. The machine's power is cut
# under load, several times over; each time the pool must be
# taken up again by the next boot, with every acknowledged write.
#
# usage: tests/lab/dax/run.sh [CUTS]      (default 5)
#   EAGLEDB_BIN  the server binary; by default the dev profile is built
#
# Needs root to install qemu, a kernel package and busybox through apt. Where the virtual machine cannot run, says so
# and ends well. What the emulation does not show: a cache that loses lines; for that there is the simulated medium
# (eagle-core/src/pmem/sim.rs).
set -euo pipefail
cd "$(dirname "$0")"
source ../machine/prepare.sh
cuts=${1:-5}
work=$PWD/../../../target/dax
mkdir -p "$work"

modules=(virtio_pci virtio_net libnvdimm nd_e820 nd_pmem crc32c_generic ext4)
prepare_tools
prepare_server "$PWD/../../.."
prepare_kernel "$work"
prepare_root "$work" "${modules[@]}"
cat >"$work/root/init" <<INIT
#!/bin/sh
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
for module in ${modules[*]}; do modprobe \$module; done
ifconfig lo up
ifconfig eth0 10.0.2.15 netmask 255.255.255.0 up
mount -t ext4 -o dax=always /dev/pmem0 /mnt || poweroff -f
eagledb --port 6379 --bind 0.0.0.0 --protected-mode no --dir /mnt --save "" --pool-size 256mb
poweroff -f
INIT
pack_root "$work"

# The machine's memory, 1 GiB; what lies between 256 and 768 MiB is persistent (see cuts.py).
rm -f "$work/memory" "$work/disk"
truncate --size 1G "$work/memory"
truncate --size 512M "$work/disk"
mkfs.ext4 -q -b 4096 "$work/disk"
dd if="$work/disk" of="$work/memory" bs=1M seek=256 conv=notrunc,sparse status=none

python3 cuts.py "$kernel" "$work" "$cuts" || {
  code=$?
  ((code == 77)) && skip "the virtual machine did not start (see $work/console)"
  tail -n 30 "$work/console"
  exit $code
}
# The server was shut down at last, so the pool is closed cleanly and can be looked at from outside.
dd if="$work/memory" of="$work/disk" bs=1M skip=256 count=512 status=none
debugfs -R "dump /eagle.pool $work/eagle.pool" "$work/disk" 2>/dev/null
"$EAGLEDB_BIN" pool check "$work/eagle.pool"
