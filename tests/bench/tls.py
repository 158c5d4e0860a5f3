#!/usr/bin/env python3
"""TLS beside other servers: GET and SET at pipeline 1 and 16, handshakes per second, and the memory of idle clients.

usage: tls.py [--rounds 3] [--scale 1] EAGLEDB_BINARY [NAME=PROGRAM [OPTION...]]...

All servers take turns in one run, and medians are printed. Only the ratios mean something; the processor should be free.
Clients encrypt too, and share the processor with the server, so the server's own time for each request says more than the rate.
"""

import argparse
import multiprocessing
import resource
import shlex
import socket
import ssl
import statistics
import subprocess
import tempfile
import time

from harness import Server
from servers import load, redis_8_8

KEYS = 100_000
KINDS = {"ECDSA P-256": "ec -pkeyopt ec_paramgen_curve:P-256", "RSA 2048": "rsa:2048"}
# As in load(): two clients.
PROCESSES = 2


def make_certificate(folder, kind):
    """A self-signed certificate with its key in one file, which stands for the authority, the server and the client."""
    file = f"{folder}/{kind.split()[0]}.pem"
    line = ["openssl", "req", "-x509", "-newkey", *KINDS[kind].split(), "-nodes", "-subj", "/CN=localhost", "-keyout", file, "-out", file]
    subprocess.run(line, check=True, capture_output=True)
    return file


def client_context(file):
    context = ssl.create_default_context(cafile=file)
    context.check_hostname = False
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(file)
    return context


def connect(port, context, session=None):
    """A connection that has had one reply."""
    connection = socket.create_connection(("127.0.0.1", port))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if context:
        connection = context.wrap_socket(connection, session=session)
    connection.sendall(b"PING\r\n")
    assert connection.recv(7) == b"+PONG\r\n"
    return connection


def shake_hands(port, file, resumes, count):
    """Connects `count` times; the seconds that it takes."""
    context, session, began = client_context(file), None, time.monotonic()
    for _ in range(count):
        with connect(port, context, session) as connection:
            assert connection.session_reused == (session is not None)
            session = connection.session if resumes else None
    return time.monotonic() - began


def handshakes(server, file, resumes, count):
    """Handshakes per second, and server CPU microseconds for each."""
    before = server.cpu_seconds()
    with multiprocessing.Pool(PROCESSES) as pool:
        seconds = pool.starmap(shake_hands, [(server.port + 1, file, resumes, count)] * PROCESSES)
    return sum(count / each for each in seconds), (server.cpu_seconds() - before) / (count * PROCESSES) * 1e6


def compare(title, servers, rounds, measure, *arguments):
    runs = [[] for _ in servers]
    for _ in range(rounds):
        for server, run in zip(servers, runs):
            run.append(measure(server, *arguments))
    medians = [[statistics.median(column) for column in zip(*run)] for run in runs]
    (rate, cpu), *others = medians
    cells = [f"{rate:,.0f}/s, {cpu:.2f} us" for rate, cpu in medians]
    ratios = f"{rate / max(rate for rate, _ in others):.2f} | {cpu / min(cpu for _, cpu in others):.2f}"
    print(f"| {title} | {' | '.join(cells)} | {ratios} |", flush=True)


def requests(server, file, command, pipeline, count):
    # The later -p counts.
    arguments = ["-p", str(server.port + 1), "--tls", "--cacert", file, "--cert", file, "--key", file, "-t", command]
    return load(server, arguments, pipeline, count, KEYS)


def idle_bytes(server, file, count):
    """Resident bytes for each of `count` idle clients of a fresh server; they speak TLS if there is a file."""
    server.renew()
    port, context = (server.port + 1, client_context(file)) if file else (server.port, None)
    before = server.resident_bytes()
    connections = [connect(port, context) for _ in range(count)]
    grown = server.resident_bytes() - before
    for connection in connections:
        connection.close()
    return grown // count


def measure_all(servers, files, options):
    first = next(iter(files.values()))
    print(f"| | {' | '.join(server.name for server in servers)} | rate to the best | CPU to the best |")
    print("|---" * (len(servers) + 3) + "|")
    for server in servers:
        server.start()
        server.fill(b"SET key:%012d xxx", KEYS // options.scale)
    for command in ("get", "set"):
        for pipeline, count in ((1, 200_000), (16, 1_600_000)):
            title = f"{command.upper()}, pipeline {pipeline}"
            compare(title, servers, options.rounds, requests, first, command, pipeline, count // options.scale)
    count = 1000 // options.scale
    compare("resumed handshakes", servers, options.rounds, handshakes, first, True, count)
    for kind, file in files.items():
        for server in servers:
            assert server.call(f"CONFIG SET tls-cert-file {file} tls-key-file {file} tls-ca-cert-file {file}") == b"+OK"
        compare(f"full handshakes, {kind}", servers, options.rounds, handshakes, file, False, count)
    for title, file in (("plain", None), ("TLS", first)):
        cells = [f"{idle_bytes(server, file, 9_900 // options.scale):,}" for server in servers]
        print(f"| bytes of an idle client, {title} | {' | '.join(cells)} | | |", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("others", nargs="*", help="NAME=PROGRAM; by default Redis 8.8")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=int, default=1, help="divides all counts, for a trial")
    parser.add_argument("--port", type=int, default=17881)
    options = parser.parse_args()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    programs = [("EagleDB", options.binary), *(other.split("=", 1) for other in options.others or [redis_8_8()])]
    with tempfile.TemporaryDirectory() as folder:
        files = {kind: make_certificate(folder, kind) for kind in KINDS}
        first = next(iter(files.values()))
        servers = []
        for number, (name, program) in enumerate(programs):
            port = options.port + 2 * number
            tls = ["--tls-port", str(port + 1), "--tls-cert-file", first, "--tls-key-file", first, "--tls-ca-cert-file", first]
            servers.append(Server(name, [*shlex.split(program), *tls], port))
        try:
            measure_all(servers, files, options)
        finally:
            for server in servers:
                server.remove()


if __name__ == "__main__":
    main()
