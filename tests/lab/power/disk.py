"""A disk with a write cache: what was written is there for whoever reads, and on the disk once that is flushed.

It is a server of the network block device protocol, on a socket of this machine. A power cut leaves of what was not flushed what
chance decides, sector by sector. A killed virtual machine on a plain file would lose nothing: the kernel of its host has it.
"""

import mmap
import os
import socket
import struct
import threading

SECTOR = 512
PAGE = 4096

OPTION_MAGIC = b"IHAVEOPT"
REPLY_MAGIC = 0x3E889045565A9
EXPORT_NAME, ABORT, INFO, GO = 1, 2, 6, 7
ACK, INFO_REPLY, UNSUPPORTED = 1, 3, (1 << 31) + 1
READ, WRITE, DISCONNECT, FLUSH = 0, 1, 2, 3
FUA = 1
# It has flags, and takes FLUSH and FUA.
FLAGS = 1 | 4 | 8
EIO, EINVAL = 5, 22


class Disk(threading.Thread):
    def __init__(self, image, path):
        super().__init__(daemon=True)
        self.size = os.path.getsize(image)
        with open(image, "r+b") as file:
            self.durable = mmap.mmap(file.fileno(), self.size)
        self.latest = mmap.mmap(-1, self.size)
        self.latest[:] = self.durable[:]
        self.cached = []
        self.flushes = 0
        self.lost = 0
        # Flushes fail.
        self.fails = False
        # After so many writes and flushes there is no more answer, and `stopped` is set.
        self.answers_left = None
        self.stopped = threading.Event()
        self.lock = threading.Lock()
        if os.path.exists(path):
            os.remove(path)
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.bind(path)
        self.socket.listen()
        self.start()

    def run(self):
        while True:
            connection, _ = self.socket.accept()
            try:
                with connection, connection.makefile("rb") as source:
                    if self.greet(connection, source):
                        self.serve(connection, source)
            except (OSError, EOFError):
                pass

    def greet(self, connection, source):
        """Agrees on the export; whether requests follow."""
        connection.sendall(b"NBDMAGIC" + OPTION_MAGIC + struct.pack(">H", 1 | 2))
        read(source, 4)
        while True:
            magic, option, length = struct.unpack(">8sII", read(source, 16))
            assert magic == OPTION_MAGIC
            read(source, length)
            export = struct.pack(">QH", self.size, FLAGS)

            def reply(kind, body=b"", option=option):
                connection.sendall(struct.pack(">QIII", REPLY_MAGIC, option, kind, len(body)) + body)

            if option == EXPORT_NAME:
                connection.sendall(export)
                return True
            if option in (INFO, GO):
                reply(INFO_REPLY, struct.pack(">H", 0) + export)
                reply(ACK)
                if option == GO:
                    return True
            elif option == ABORT:
                reply(ACK)
                return False
            else:
                reply(UNSUPPORTED)

    def serve(self, connection, source):
        while True:
            _, flags, kind, handle, at, length = struct.unpack(">IHHQQI", read(source, 28))
            error, body = 0, b""
            written = read(source, length) if kind == WRITE else b""
            with self.lock:
                if self.answers_left is not None and kind in (WRITE, FLUSH):
                    self.answers_left -= 1
                    if self.answers_left < 0:
                        break
                if kind == READ:
                    body = self.latest[at:at + length]
                elif kind == WRITE:
                    self.latest[at:at + length] = written
                    self.cached.append((at, written, bool(flags & FUA)))
                elif kind == FLUSH and self.fails:
                    error = EIO
                elif kind == FLUSH:
                    self.flush()
                elif kind == DISCONNECT:
                    return
                else:
                    error = EINVAL
            connection.sendall(struct.pack(">IIQ", 0x67446698, error, handle) + body)
        self.stopped.set()
        # An error would tell the machine that its disk has gone.
        while source.read(1 << 16):
            pass

    def stop_after(self, answers):
        """Stops amid what is being done: waits until that has happened."""
        self.stopped.clear()
        self.answers_left = answers
        assert self.stopped.wait(60), "nobody writes"

    def flush(self):
        for at, written, _ in self.cached:
            self.durable[at:at + len(written)] = written
        self.cached.clear()
        self.flushes += 1

    def cut(self, rng):
        """The power fails. Nobody is connected any more."""
        with self.lock:
            share = rng.choice([0.0, 0.5, 0.5, 0.5, 0.9, 1.0])
            for at, written, is_certain in self.cached:
                for begin in range(0, len(written), PAGE):
                    page = written[begin:begin + PAGE]
                    is_torn = not is_certain and rng.random() < 0.2
                    is_kept = is_certain or rng.random() < share
                    for sector in range(0, len(page), SECTOR):
                        if rng.random() < share if is_torn else is_kept:
                            place = at + begin + sector
                            piece = page[sector:sector + SECTOR]
                            self.durable[place:place + len(piece)] = piece
                        else:
                            self.lost += 1
            self.cached.clear()
            self.latest[:] = self.durable[:]
            self.answers_left = None


def read(source, length):
    data = source.read(length)
    if len(data) < length:
        raise EOFError
    return data
