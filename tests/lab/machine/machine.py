"""A virtual machine with a server in it, whose power can be cut."""

import contextlib
import os
import signal
import socket
import subprocess
import time

from harness import Connection, ErrorReply, connect, free_port, wait_until

BOOT_SECONDS_MAX = 120


class Machine:
    """`arguments` of qemu say what memory and disks there are; the server listens on port 6379 of 10.0.2.15.

    Where the machine `waits` for a line on its console before it looks at its disk, it starts once, and each later boot goes on from
    there: emulated, a kernel takes many seconds to start.
    """

    def __init__(self, work, kernel, append, arguments, waits=False):
        self.port = free_port()
        self.console = os.path.join(work, "console")
        self.monitor = os.path.join(work, "monitor.socket")
        self.saved = os.path.join(work, "waiting") if waits else None
        if waits and os.path.exists(self.saved):
            os.remove(self.saved)
        self.command = [
            "qemu-system-x86_64", "-accel", "tcg", "-cpu", "max", "-smp", "2", "-display", "none", "-no-reboot",
            "-serial", "stdio", "-monitor", f"unix:{self.monitor},server=on,wait=off",
            "-kernel", kernel, "-initrd", os.path.join(work, "root.cpio"),
            "-append", f"console=ttyS0 panic=-1 quiet {append}",
            "-netdev", f"user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:{self.port}-10.0.2.15:6379",
            "-device", "virtio-net-pci,netdev=net,romfile=", *arguments,
        ]
        self.process = None

    def client(self):
        return Connection(connect(self.port, 20))

    def boot(self):
        """Starts the machine; whether the server answers."""
        if self.saved is None:
            self.start()
        else:
            if not os.path.exists(self.saved) and not self.save():
                return False
            self.start("-incoming", f"exec:cat {self.saved}")
            self.process.stdin.write(b"go on\n")
            self.process.stdin.flush()
        return self.reaches(self.answers)

    def start(self, *arguments):
        with open(self.console, "ab") as console:
            self.process = subprocess.Popen([*self.command, *arguments], stdin=subprocess.PIPE, stdout=console, stderr=console)

    def reaches(self, state):
        """Waits until `state()` holds. Cuts the power and returns false if the machine ends first, or takes too long."""
        with contextlib.suppress(TimeoutError):
            wait_until("the machine", lambda: self.process.poll() is not None or state(), BOOT_SECONDS_MAX, error=TimeoutError)
            if self.process.poll() is None:
                return True
        self.cut()
        return False

    def answers(self):
        try:
            return self.client().call("PING") == "PONG"
        except (OSError, ValueError, ErrorReply):
            return False

    def waits(self):
        with open(self.console, "rb") as console:
            return b"waiting for power" in console.read()

    def save(self):
        """Starts the machine, and keeps its state as it waits; whether it came as far."""
        self.start()
        if not self.reaches(self.waits):
            return False
        with socket.socket(socket.AF_UNIX) as monitor:
            monitor.connect(self.monitor)
            monitor.sendall(f'migrate "exec:cat > {self.saved}"\n'.encode())
            monitor.settimeout(BOOT_SECONDS_MAX)
            told = b""
            while b"Migration status: completed" not in told:
                monitor.sendall(b"info migrate\n")
                time.sleep(0.1)
                told += monitor.recv(1 << 16)
        self.cut()
        return True

    def cut(self):
        if self.process is not None:
            self.process.send_signal(signal.SIGKILL)
            self.process.wait()

    def stop(self):
        try:
            self.client().call("SHUTDOWN", "NOSAVE")
        except (OSError, ValueError):
            pass
        self.process.wait(60)
