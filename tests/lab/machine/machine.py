"""A virtual machine with a server in it, whose power can be cut, and its clients."""

import os
import signal
import socket
import subprocess
import time

BOOT_SECONDS_MAX = 120


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Client:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.input = self.socket.makefile("rb")

    def send(self, *requests):
        """Sends requests, each a list of words."""
        out = []
        for words in requests:
            out.append(b"*%d\r\n" % len(words))
            for word in words:
                word = word if isinstance(word, bytes) else str(word).encode()
                out.append(b"$%d\r\n%s\r\n" % (len(word), word))
        self.socket.sendall(b"".join(out))

    def reply(self):
        """The next reply, `None` for null. Fails when the connection does."""
        head = self.input.readline()
        if not head.endswith(b"\r\n"):
            raise ConnectionError
        kind, text = head[:1], head[1:-2]
        if kind == b"$":
            size = int(text)
            if size < 0:
                return None
            body = self.input.read(size + 2)
            if len(body) < size + 2:
                raise ConnectionError
            return body[:-2].decode()
        if kind == b"*":
            return [self.reply() for _ in range(int(text))]
        if kind == b"-":
            raise AssertionError(head)
        return text.decode()

    def call(self, *words):
        self.send(words)
        return self.reply()

    def info(self, section):
        lines = self.call("INFO", section).splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)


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
        return Client(self.port)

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
        return self.wait_until(self.answers)

    def start(self, *arguments):
        with open(self.console, "ab") as console:
            self.process = subprocess.Popen([*self.command, *arguments], stdin=subprocess.PIPE, stdout=console, stderr=console)

    def wait_until(self, holds):
        end = time.monotonic() + BOOT_SECONDS_MAX
        while time.monotonic() < end and self.process.poll() is None:
            if holds():
                return True
            time.sleep(0.05)
        self.cut()
        return False

    def answers(self):
        try:
            return self.client().call("PING") == "PONG"
        except (OSError, ValueError, AssertionError):
            return False

    def waits(self):
        with open(self.console, "rb") as console:
            return b"waiting for power" in console.read()

    def save(self):
        """Starts the machine, and keeps its state as it waits; whether it came as far."""
        self.start()
        if not self.wait_until(self.waits):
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
