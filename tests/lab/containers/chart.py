"""An administrator's work with the chart, while clients write. chart.sh prepares the working directory and the namespaces."""

import http.client
import json
import ssl
import sys
import time
from pathlib import Path
from typing import Any

from control_plane import NEW_CERTIFICATE, run, spawn
from harness import Connection, ErrorReply
from kubelet import Kubelet
from writers import Access, Writers, wait_for

PASSWORDS = {"first": "the-first-password", "second": "a \"second\" $password 'with' \\signs"}


class Release:
    def __init__(self, kubelet: Kubelet, values: dict[str, Any], chart: str = "chart") -> None:
        self.kubelet = kubelet
        self.api = kubelet.api
        # Like the service, this leads only to ready pods.
        self.access = Access(lambda: [(pod.address, 6379) for pod in kubelet.nodes().values() if pod.is_ready])
        self.access.password = PASSWORDS["first"] if "passwordSecret" in values else ""
        self.writers = Writers(self.access)
        self.step = self.writers.step
        Path("values.json").write_text(json.dumps({"image": "new", **values}))
        run(f"helm install db {chart} --values values.json")
        self.wait_ready()

    def upgrade(self, values: str) -> None:
        run(f"helm upgrade db chart --reset-then-reuse-values --timeout 15m --set {values}")
        self.wait_ready()

    def check_refused(self, values: str, cause: str) -> None:
        before = self.kubelet.nodes()
        try:
            self.upgrade(values)
        except ChildProcessError:
            assert cause in max(Path().glob("db-inspect-*.log"), key=lambda log: log.stat().st_mtime).read_text()
            assert self.kubelet.nodes() == before
        else:
            raise AssertionError(f"{values} was accepted")

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            found = self.api.call("GET", "/apis/apps/v1/namespaces/default/statefulsets/db")
            counts = {found["status"].get(name) for name in ("replicas", "updatedReplicas", "readyReplicas")}
            counts.add(sum(pod.is_ready and not pod.deleted.is_set() for pod in self.kubelet.nodes().values()))
            return found["status"].get("observedGeneration") == found["metadata"]["generation"] and counts == {found["spec"]["replicas"]}

        wait_for("all pods to be ready", is_ready)

    def connect(self, name: str) -> Connection:
        return self.access.connect((self.kubelet.nodes()[name].address, 6379))

    def setting(self, name: str) -> set[str]:
        return {self.connect(pod).call("CONFIG", "GET", name)[1] for pod in self.kubelet.nodes()}

    def shards(self) -> list[list[str]]:
        """The pods of each shard, the primary first."""
        names = {pod.address: name for name, pod in self.kubelet.nodes().items()}
        node = self.connect("db-0")
        node.call("CLUSTER", "MYID")
        lines = [line.split() for line in node.call("CLUSTER", "NODES").splitlines()]
        pods = {line[0]: names.get(line[1].split(":6379@")[0], "lost") for line in lines}
        return [[pods[line[0]], *(pods[other[0]] for other in lines if other[3] == line[0])] for line in lines if line[8:]]

    def check_shape(self, shards: int, replicas: int) -> None:
        assert [len(shard) for shard in self.shards()] == [1 + replicas] * shards, self.shards()
        assert len(self.kubelet.nodes()) == shards * (1 + replicas)
        run("helm test db")

    def evict(self, name: str) -> bool:
        pod = self.kubelet.nodes()[name]
        try:
            self.api.call("POST", f"pods/{name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
        except OSError as error:
            assert "disruption budget" in str(error), error
            return False
        wait_for(f"{name} to end", lambda: not pod.is_running)
        return True

    def uninstall(self) -> None:
        run("helm uninstall db")
        run("kubectl delete jobs,pods,persistentvolumeclaims --all")


def uptime(node: Connection) -> int:
    return int(node.call("INFO").split("uptime_in_seconds:")[1].split()[0])


def make_secrets() -> None:
    for name, password in PASSWORDS.items():
        run(f"kubectl create secret generic {name}", f"--from-literal=password={password}", f"--from-literal=bus=bus of {password}")
        run(f"{NEW_CERTIFICATE} -keyout {name}-ca.key -out {name}-ca.crt -subj /CN={name}-ca -addext keyUsage=keyCertSign")
        issuer = f"-CA {name}-ca.crt -CAkey {name}-ca.key -addext basicConstraints=CA:FALSE"
        run(f"{NEW_CERTIFICATE} -keyout {name}.key -out {name}.crt -subj /CN={name} {issuer}")
    Path("both-ca.crt").write_text("".join(Path(f"{name}-ca.crt").read_text() for name in PASSWORDS))
    for name, trusted in [("first", "first"), ("first", "both"), ("second", "both")]:
        files = f"tls.crt={name}.crt,tls.key={name}.key,ca.crt={trusted}-ca.crt"
        run(f"kubectl create secret generic {name}-trusts-{trusted} --from-file {files}")


def secrets(kubelet: Kubelet) -> Release:
    db = Release(kubelet, {"passwordSecret": "first", "busSecret": "first", "tls": {"secret": "first-trusts-first"}})
    db.access.tls = ssl.create_default_context(cafile="both-ca.crt")
    db.access.tls.check_hostname = False
    with db.step("a new password without the previous one is refused"):
        db.check_refused("passwordSecret=second", "previousPasswordSecret")
    with db.step("a new password, and a second authority"):
        db.upgrade("passwordSecret=second,previousPasswordSecret=first,tls.secret=first-trusts-both")
    db.access.password = PASSWORDS["second"]
    with db.step("a new bus secret and certificate, and the old password ends"):
        db.upgrade("busSecret=second,previousPasswordSecret=,tls.secret=second-trusts-both")
        assert db.setting("cluster-bus-secret") == {f"bus of {db.access.password}"}
        connection = db.connect("db-0")
        assert isinstance(connection.socket, ssl.SSLSocket) and "second-ca" in str(connection.socket.getpeercert())
        try:
            assert connection.call("AUTH", PASSWORDS["first"]) != "OK"
        except ErrorReply as error:
            assert "WRONGPASS" in str(error)
    with db.step("4 shards with TLS"):
        db.upgrade("shards=4")
        db.check_shape(4, 1)
    return db


def scaling(kubelet: Kubelet) -> Release:
    db = Release(kubelet, {"passwordSecret": "first", "busSecret": "first", "resources": {"limits": {"memory": "1.5Gi"}}})
    assert db.setting("maxmemory") == {str((1408 << 20) * 2 // 3)}
    first = kubelet.nodes()
    for shards, replicas in [(5, 1), (3, 1), (3, 2), (4, 1)]:
        with db.step(f"shards={shards},replicas={replicas}"):
            db.upgrade(f"shards={shards},replicas={replicas}")
            db.check_shape(shards, replicas)
    assert first.items() <= kubelet.nodes().items(), "a pod was restarted"
    with db.step("a rollback to 3 shards"):
        run("helm rollback db 1 --timeout 15m")
        db.wait_ready()
        db.check_shape(3, 1)
    with db.step("a memory limit below the data is refused"):
        db.check_refused("resources.limits.memory=100Ki", "memory limit")
    return db


def failures(kubelet: Kubelet) -> Release:
    kubelet.has_ipv6 = True
    db = Release(kubelet, {})
    with db.step("both pods of a shard are evicted, as fast as the budget allows"):
        primary, replica = db.shards()[0]
        kubelet.held = {primary}
        wait_for("the first eviction", lambda: db.evict(primary))
        assert not db.evict(replica)
        kubelet.held = set()
        wait_for("the second eviction", lambda: db.evict(replica))
        db.wait_ready()
    with db.step("a primary is killed, and its volume is lost", 60):
        pod = kubelet.nodes()[db.shards()[1][0]]
        claim = f"persistentvolumeclaims/data-{pod.name}"
        run(f"kubectl delete {claim} --wait=false")
        kubelet.held = {pod.name}
        pod.process.kill()
        pod.deleted.set()
        wait_for("a new claim", lambda: "deletionTimestamp" not in db.api.call("GET", claim)["metadata"])
        kubelet.held = set()
        db.wait_ready()
    with db.step("a replica misses writes, all pods stop, and its primary starts late", 300):
        primary, replica = db.shards()[2]
        kubelet.held = {replica}
        run(f"kubectl delete pod {replica}")
        db.writers.wait_for_writes()
        kubelet.held = {primary, replica}
        run("kubectl delete pods --all")
        kubelet.held = {primary}
        wait_for("the replica to start", lambda: replica in kubelet.nodes())
        # Twice the node timeout, by which an election would be over.
        wait_for("the replica to age", lambda: uptime(db.connect(replica)) > 30)
        assert db.connect(replica).call("ROLE")[0] == "slave"
        kubelet.held = set()
        db.wait_ready()
    run("helm test db")
    return db


def upgrade(kubelet: Kubelet) -> Release:
    run(f"kubectl create secret generic edited --from-literal password={PASSWORDS['first']}")
    values = {"image": "old", "passwordSecret": "edited", "busSecret": "first", "extraArgs": ["--maxclients", 5000]}
    db = Release(kubelet, values, "old-chart")
    with db.step("from the chart and the server of 1fe4b59", 10):
        run("helm upgrade db chart --reuse-values --timeout 15m --set image=new")
        db.wait_ready()
        assert db.setting("cluster-lossless") == db.setting("appendonly") == {"yes"}
        db.check_shape(3, 1)
    with db.step("the password is edited in its Secret, and a rolling restart halts at the first pod"):
        before = kubelet.nodes()
        run("kubectl patch secret edited --patch", json.dumps({"stringData": {"password": PASSWORDS["second"]}}))
        run("kubectl rollout restart statefulset db")
        last = before.pop("db-5")
        wait_for("the last pod to restart", lambda: kubelet.nodes().get("db-5", last) is not last)
        access = Access(db.access.seeds, PASSWORDS["second"])
        wait_for("it to age", lambda: uptime(access.connect((kubelet.nodes()["db-5"].address, 6379))) > 30)
        assert before.items() <= kubelet.nodes().items() and not kubelet.nodes()["db-5"].is_ready
    with db.step("previousPasswordSecret completes that change"):
        db.upgrade("previousPasswordSecret=first")
    return db


def preset(kubelet: Kubelet) -> Release:
    db = Release(kubelet, {"image": "old", "passwordSecret": "first", "preset": "durable"}, "old-chart")
    assert db.setting("cluster-bus-secret") == {""}
    with db.step("the upgrade from 1fe4b59 closes the bus", 10):
        db.upgrade("image=new")
        assert "" not in db.setting("cluster-bus-secret")
        db.check_shape(3, 1)
    assert "db-upgrade" not in [it["metadata"]["name"] for it in db.api.call("GET", "configmaps")["items"]]
    return db


def cache(kubelet: Kubelet) -> Release:
    db = Release(kubelet, {"cache": True, "extraArgs": ["--maxmemory", 2000000000]})
    assert db.setting("cluster-lossless") == db.setting("appendonly") == {"no"}
    assert db.setting("maxmemory") == {"2000000000"}
    db.access.password = PASSWORDS["first"]
    with db.step("a cache gets its first password, a bus secret and a shard at once"):
        db.upgrade("passwordSecret=first,busSecret=first,shards=4")
        db.check_shape(4, 1)
    return db


def sentinel(kubelet: Kubelet) -> Release:
    db = Release(kubelet, {"sentinel": "main", "shards": 1, "dialect": "redis-8.8", "passwordSecret": "first", "busSecret": "first"})

    def primary() -> str:
        found = db.connect("db-2").call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main") or [""]
        return next((name for name, pod in kubelet.nodes().items() if pod.address == found[0]), "")

    run("helm test db")
    assert db.setting("dialect") == {"redis-8.8"}
    first = primary()
    assert db.connect(first).call("SET", "kept", "1") == "OK"
    assert db.evict(first)
    wait_for("another primary", lambda: primary() not in ("", first))
    db.wait_ready()
    db.upgrade("busSecret=second")
    run("helm test db")
    assert db.connect(primary()).call("GET", "kept") == "1"
    db.upgrade("sentinelPort=true,sentinelPasswordSecret=second")
    run("helm test db")
    assert run(f"redis-cli -h {kubelet.nodes()['db-2'].address} -p 26379 role").startswith("NOAUTH")
    assert "redis_mode:standalone" in db.connect(primary()).call("INFO", "server")
    assert db.connect(primary()).call("GET", "kept") == "1"
    return db


def start_store() -> None:
    """Starts SeaweedFS on the pods' bridge, with a bucket and the Secret `store`."""
    identity = {"name": "lab", "credentials": [{"accessKey": "lab", "secretKey": "lab"}], "actions": ["Admin", "Read", "Write", "List"]}
    Path("store").mkdir()
    Path("store.json").write_text(json.dumps({"identities": [identity]}))
    spawn(
        "weed server -dir=store -ip=10.77.0.1 -master.telemetry=false -s3 -s3.config=store.json -s3.port.iceberg=0 -volume.max=20"
        " -master.volumeSizeLimitMB=1024 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3.localSocket=s3.sock"
    )

    def make_bucket() -> bool:
        filer = http.client.HTTPConnection("10.77.0.1", 8888)
        filer.request("POST", "/buckets/bucket/")
        return filer.getresponse().status < 300

    wait_for("the store", make_bucket)
    variables = ["AWS_ACCESS_KEY_ID=lab", "AWS_SECRET_ACCESS_KEY=lab", "AWS_REGION=lab", "AWS_ENDPOINT_URL=http://10.77.0.1:8333"]
    run("kubectl create secret generic store", *(f"--from-literal={variable}" for variable in variables))


def wait_archived(db: Release) -> None:
    asked_ms = time.time() * 1000

    def has_all() -> bool:
        return int(db.connect("db-0").call("INFO", "archive").split("archive_latest_instant_ms:")[1].split()[0]) > asked_ms

    wait_for("the archive to have all writes", has_all)


def archive(kubelet: Kubelet) -> Release:
    start_store()
    run(f"kubectl create secret generic archive-key --from-literal key={'k' * 32}")
    store = {"url": "s3://bucket/db", "environmentSecret": "store", "keySecret": "archive-key"}
    values = {"passwordSecret": "first", "replicas": 0, "archive": {**store, "interval": "500ms"}}
    lost = Release(kubelet, values)
    with lost.step("the cluster is archived"):
        wait_archived(lost)
    wait_archived(lost)
    lost.uninstall()
    db = Release(kubelet, {**values, "fromArchive": store})
    db.writers.acknowledged = lost.writers.acknowledged
    with db.step("all volumes are lost, and a new cluster starts from the archive and continues it"):
        wait_archived(db)
    return db


def main() -> None:
    parts = {part.__name__: part for part in (secrets, scaling, failures, upgrade, preset, cache, sentinel, archive)}
    run("helm lint --strict chart --set serviceMonitor.enabled=true")
    kubelet = Kubelet()
    make_secrets()
    for name in sys.argv[1:] or parts:
        kubelet.has_ipv6 = False
        run("kubectl label --overwrite namespace default pod-security.kubernetes.io/enforce=restricted")
        parts[name](kubelet).uninstall()


if __name__ == "__main__":
    main()
