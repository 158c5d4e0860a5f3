"""The servers that EagleDB is measured beside, and loads by redis-benchmark."""

import contextlib
import multiprocessing
import os
import selectors
import socket
import subprocess

from harness import array_header, bulk_string, connect, encode, wait_until

# Subscribers of a channel that is published to.
SUBSCRIBERS = 10


def peers() -> list[str]:
    """NAME=PROGRAM of Redis 8.8 and Valkey 9.1, which redis-tests/peers.sh fetches if they are missing."""
    return [redis_8_8(), peer("valkey")]


def redis_8_8() -> str:
    return peer("redis", "--redis-8.8")


def peer(name: str, *arguments: str) -> str:
    script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "redis-tests", "peers.sh")
    directory = subprocess.run([script, *arguments], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    return f"{name}={directory}/{name}-server"


class Subscribers:
    """Subscribers of a channel that read what comes, and count it."""

    def __init__(self, port, channel, count):
        self.bytes = multiprocessing.Value("Q", 0)
        ready = multiprocessing.Event()
        self.process = multiprocessing.Process(target=self.read, args=(port, channel, count, ready), daemon=True)
        self.process.start()
        if not ready.wait(30):
            raise SystemExit("nobody could subscribe")

    def read(self, port, channel, count, ready):
        selector = selectors.DefaultSelector()
        for _ in range(count):
            connection = connect(port, None)
            connection.sendall(b"SUBSCRIBE %s\r\n" % channel.encode())
            reply = array_header(3) + bulk_string(b"subscribe") + bulk_string(channel.encode()) + b":1\r\n"
            assert connection.recv(len(reply), socket.MSG_WAITALL) == reply
            selector.register(connection, selectors.EVENT_READ)
        ready.set()
        room = bytearray(1 << 18)
        while True:
            for key, _ in selector.select():
                received = key.fileobj.recv_into(room)
                if not received:
                    return
                self.bytes.value += received

    def wait_for(self, total):
        """Waits until so many bytes have come in all; whether they have."""
        with contextlib.suppress(TimeoutError):
            wait_until("the messages", lambda: self.bytes.value >= total, 60, 0.002, error=TimeoutError)
        return self.bytes.value == total

    def end(self):
        self.process.kill()
        self.process.join()


def load(server, arguments, pipeline, requests, keyspace, subscribers=None):
    """A load of two clients of 25 connections each: requests per second, and server CPU microseconds per request.

    They are processes: with --threads, redis-benchmark looks only every 250 ms whether it is done."""
    each = requests // 2 // pipeline * pipeline
    command = ["redis-benchmark", "-p", str(server.port), "-n", str(each), "-r", str(keyspace), "-P", str(pipeline),
               "-c", "25", "--csv", *arguments]
    received = subscribers.bytes.value if subscribers else 0
    before = server.cpu_seconds()
    clients = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(2)]
    outputs = [client.communicate(timeout=600)[0] for client in clients]
    if any(client.returncode for client in clients):
        raise SystemExit(f"{' '.join(command)} failed: {outputs}")
    if subscribers:
        # What it costs to send a message to all belongs to the request.
        _, channel, message = arguments
        frame = encode(["message", channel, message])
        sent = 2 * each * len(frame) * SUBSCRIBERS
        if not subscribers.wait_for(received + sent):
            missing = received + sent - subscribers.bytes.value
            raise SystemExit(f"{server.name}: subscribers miss {missing} bytes of {sent}")
    spent = server.cpu_seconds() - before
    rates = []
    for output in outputs:
        row = [line for line in output.splitlines() if line.startswith('"') and not line.startswith('"test"')][-1]
        # The name of a test may hold commas and quotes; seven figures follow it.
        rates.append(float(row.rsplit(",", 7)[1].strip('"')))
    return sum(rates), spent / (2 * each) * 1e6
