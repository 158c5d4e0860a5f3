"""Runs the start lines of the rendered chart, read from standard input. Each pod has a network namespace and a line in a hosts file."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

PODS = range(6)
KEYS = ["bar", "world", "foo"]
ENVIRONMENT = {**os.environ, "REDISCLI_AUTH": "word", "BUS_SECRET": "a-secret-for-the-bus", "EAGLEDB_DEFAULTS": "protected-mode no"}


def run(line: str) -> None:
    subprocess.run(line.split(), check=True)


def output(*words: str) -> str:
    return subprocess.run(words, env=ENVIRONMENT, capture_output=True, text=True, timeout=30, check=False).stdout


class Pods:
    def __init__(self, server: str, words: list[str], home: Path) -> None:
        self.server, self.words, self.home = server, words, home
        self.addresses: dict[int, str] = {}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.started = 0
        for name, text in [("hosts", ""), ("nsswitch.conf", "hosts: files\n")]:
            (home / name).write_text(text)
            run(f"mount --bind {home / name} /etc/{name}")
        run("mount -t tmpfs tmpfs /run")
        run("ip link add pods up type bridge")
        run("ip address add 10.77.0.254/24 dev pods")

    def start(self, pod: int) -> None:
        """Each start has a new address."""
        self.started += 1
        net, address = f"net{self.started}", f"10.77.0.{self.started}"
        run(f"ip netns add {net}")
        run(f"ip link add {net} up master pods type veth peer name eth0 netns {net}")
        run(f"ip -n {net} address add {address}/24 dev eth0")
        run(f"ip -n {net} link set eth0 up")
        run(f"ip -n {net} link set lo up")
        self.addresses[pod] = address
        lines = [f"{ip} db-{number}.db-nodes.default.svc.cluster.local\n" for number, ip in self.addresses.items()]
        (self.home / "hosts").write_text("".join(lines))
        values = {**ENVIRONMENT, "POD_NAME": f"db-{pod}", "POD_IP": address, "ZONE": f"machine-{pod % 3}"}
        words = [re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], word) for word in self.words[1:]]
        (self.home / str(pod)).mkdir(exist_ok=True)
        with (self.home / f"{pod}.log").open("a") as log:
            line = ["ip", "netns", "exec", net, self.server, *words]
            self.processes[pod] = subprocess.Popen(line, cwd=self.home / str(pod), env=values, stdout=log, stderr=log)

    def kill(self, pod: int) -> None:
        self.processes[pod].kill()
        self.processes.pop(pod).wait()
        del self.addresses[pod]

    def call(self, pod: int, *words: str) -> str:
        return output("redis-cli", "-c", "-h", self.addresses[pod], *words).strip()

    def probe(self, pod: int, path: str) -> str:
        return output("curl", "--noproxy", "*", "-so", os.devnull, "-w", "%{http_code}", f"http://{self.addresses[pod]}:9121/{path}")

    def is_whole(self, pod: int) -> bool:
        nodes = self.call(pod, "cluster", "nodes")
        counts = [nodes.count(word) for word in ("master", "slave", "fail", "disconnected")]
        knows_all = all(f" {address}:" in nodes for address in self.addresses.values())
        is_linked = "link_status:down" not in self.call(pod, "info", "replication")
        return counts == [3, 3, 0, 0] and knows_all and is_linked and self.probe(pod, "readyz") == "200"

    def wait(self, what: str, condition: Callable[[], bool]) -> None:
        began = time.monotonic()
        while not condition():
            if time.monotonic() > began + 90:
                for log in sorted(self.home.glob("*.log")):
                    print(log.name, *log.read_text().splitlines()[-15:], sep="\n")
                sys.exit(f"timed out: {what}")
            time.sleep(0.5)
        print(f"{what}: {time.monotonic() - began:.0f} s", flush=True)

    def wait_whole(self, what: str, keys: list[str]) -> None:
        self.wait(what, lambda: all(map(self.is_whole, PODS)) and all(self.call(0, "get", key) == key for key in keys))


def check(pods: Pods) -> None:
    for pod in PODS[1:]:
        pods.start(pod)
    pods.wait("five pods wait for the sixth", lambda: "seed db-0." in pods.call(1, "cluster", "info"))
    assert (pods.probe(1, "healthz"), pods.probe(1, "readyz")) == ("200", "503")
    pods.start(0)
    pods.wait_whole("six pods form a cluster", [])
    pods.wait("it takes writes", lambda: all(pods.call(0, "set", key, key) == "OK" for key in KEYS))
    pods.wait("each pod has a key", lambda: all(pods.call(pod, "dbsize") == "1" for pod in PODS))

    primary = next(pod for pod in PODS if pods.call(pod, "role").startswith("master"))
    pods.kill(primary)
    shutil.rmtree(pods.home / str(primary))
    pods.start(primary)
    pods.wait_whole("a primary returns with another address and an empty disk", KEYS)

    for pod in PODS:
        pods.kill(pod)
    for pod in PODS:
        pods.start(pod)
    pods.wait_whole("all pods return with other addresses", KEYS)


def main() -> None:
    found = re.search(r"^ +args: (.*)$", sys.stdin.read(), re.MULTILINE)
    assert found, "the chart has no start line"
    with tempfile.TemporaryDirectory() as home:
        pods = Pods(sys.argv[1], json.loads(found[1]), Path(home))
        try:
            check(pods)
        finally:
            for pod in list(pods.processes):
                pods.kill(pod)


if __name__ == "__main__":
    main()
