#!/usr/bin/env bash
# The append-only file on an ordinary disk: a small virtual machine with an ext4 file system on a disk that loses what was not
# flushed (see disk.py), and EagleDB on that. Its power is cut under load, several times over, with either policy.
#
# usage: tests/lab/power/run.sh [CUTS [POLICY]...]      (default 5, always and everysec)
#   EAGLEDB_BIN  the server binary; by default the dev profile is built
#
# Needs root to install qemu, a kernel package and busybox through apt. Where the virtual machine cannot run, says so
# and ends well.
set -euo pipefail
cd "$(dirname "$0")"
source ../machine/prepare.sh
cuts=${1:-5}
policies=("${@:2}")
((${#policies[@]})) || policies=(always everysec)
work=${POWER_WORK:-$PWD/../../../target/power}
mkdir -p "$work"
work=$(cd "$work" && pwd)

modules=(virtio_pci virtio_net virtio_blk crc32c_generic ext4)
prepare_tools
prepare_server "$PWD/../../.."
prepare_kernel "$work"
prepare_root "$work" "${modules[@]}"
# The pool cannot be trusted after a cut; the machine goes on from where it waits, and might not know that there was one.
cat >"$work/root/init" <<INIT
#!/bin/sh
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
for module in ${modules[*]}; do modprobe \$module; done
ifconfig lo up
ifconfig eth0 10.0.2.15 netmask 255.255.255.0 up
echo waiting for power
read line
mount -t ext4 /dev/vda /mnt || poweroff -f
rm -f /mnt/eagle.pool*
eagledb --port 6379 --bind 0.0.0.0 --protected-mode no --dir /mnt --save "" --pool-size 256mb \
  --appendonly yes --appendfsync \$fsync
poweroff -f
INIT
pack_root "$work"

for policy in "${policies[@]}"; do
  rm -f "$work/disk" "$work/console"
  truncate --size 512M "$work/disk"
  # With checksums a commit block of which the disk has only some sectors passes for damage, and the machine does not mount it.
  mkfs.ext4 -q -O ^metadata_csum "$work/disk"
  python3 cuts.py "$kernel" "$work" "$policy" "$cuts" || {
    code=$?
    ((code == 77)) && skip "the virtual machine did not start (see $work/console)"
    tail -n 30 "$work/console"
    exit $code
  }
done
