"""An administrator's work with the compose file, while clients write. compose.sh runs this in the network of its engine."""

import os
import socket

from control_plane import run
from harness import ErrorReply
from writers import Access, Writers

PORTS = range(7001, 7007)
# Stands for the machine's address in its network.
OUTSIDE = "10.77.0.1"
UP = "up --no-build --pull never --wait"


def compose(line: str, *words: str) -> str:
    return run(f"docker-compose --file docker/compose.yml {line}", *words)


def is_open(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def check() -> None:
    access = Access(lambda: [(os.environ.get("ANNOUNCE_IP", "127.0.0.1"), port) for port in PORTS])
    writers = Writers(access)

    def shard() -> list[str]:
        """The primary and the replica of the first slot."""
        nodes = access.connect(access.seeds()[0]).call("CLUSTER", "SLOTS")[0][2:]
        return [f"node-{node[1] - 7000}" for node in nodes]

    compose(UP)
    assert all(is_open("127.0.0.1", port) and not is_open(OUTSIDE, port) for port in [*PORTS, *range(9101, 9107)])
    assert "Lua.org" in compose("exec -T node-1 cat /usr/share/doc/eagledb/copyright /usr/share/doc/eagledb/NOTICES")
    with writers.step("a primary is killed, and its replica takes over", 60):
        compose(f"kill {shard()[0]}")
        writers.wait_for_writes()
        compose(UP)
    with writers.step("a primary is killed, and its volume is lost", 60):
        primary = shard()[0]
        compose(f"kill {primary}")
        compose(f"rm --force {primary}")
        run(f"docker volume rm docker_{primary.replace('node', 'data')}")
        compose(UP)
    with writers.step("all nodes are killed", 300):
        compose("kill")
        compose(UP)
    with writers.step("down, and a primary's volume is lost", 300):
        primary = shard()[0]
        compose(f"exec -T {primary} timeout 60 sh -c", "until redis-cli cluster info | grep -q lossless_copies:2; do sleep 1; done")
        compose("down")
        run(f"docker volume rm docker_{primary.replace('node', 'data')}")
        compose(UP)
    with writers.step("down, and up with a password at another address", 300):
        compose("down")
        access.password = "a $password"
        os.environ.update(ANNOUNCE_IP=OUTSIDE, REDISCLI_AUTH=access.password)
        compose(UP)
    try:
        assert Access(access.seeds).connect(access.seeds()[0]).call("PING") != "PONG"
    except ErrorReply as error:
        assert "NOAUTH" in str(error)


def main() -> None:
    for name in ("ANNOUNCE_IP", "PUBLISH_IP", "REDISCLI_AUTH"):
        os.environ.pop(name, None)
    run(f"ip address add {OUTSIDE}/32 dev lo")
    try:
        check()
    except Exception:
        print(compose("logs --tail 20"))
        raise
    finally:
        compose("down --volumes")


if __name__ == "__main__":
    main()
