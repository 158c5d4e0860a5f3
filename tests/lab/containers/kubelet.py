"""A stand-in for the scheduler, the kubelet and DNS.

Each pod is a process with a network namespace and a new address. An image is a directory of programs, a volume claim is a directory,
and DNS is a hosts file. Resource limits and network policies are not enforced.
"""

import base64
import contextlib
import http.client
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

from control_plane import Api, run
from writers import wait_for


class Probe:
    def __init__(self, container: Any, name: str, is_passed: bool) -> None:
        self.spec = container.get(name)
        self.ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        self.is_passed = is_passed or not self.spec
        self.dissents = 0
        self.due = 0.0

    def passes(self, address: str) -> bool:
        if self.spec and time.monotonic() >= self.due:
            self.due = time.monotonic() + self.spec["periodSeconds"]
            result = self.ask(address)
            self.dissents = 0 if result == self.is_passed else self.dissents + 1
            if self.dissents >= self.spec["successThreshold" if result else "failureThreshold"]:
                self.is_passed = result
                self.dissents = 0
        return self.is_passed

    def ask(self, address: str) -> bool:
        connection = http.client.HTTPConnection(address, self.ports[self.spec["httpGet"]["port"]], timeout=self.spec["timeoutSeconds"])
        try:
            connection.request("GET", self.spec["httpGet"]["path"])
            return connection.getresponse().status == 200
        except OSError:
            return False


class Pod:
    def __init__(self, kubelet: "Kubelet", manifest: Any, number: int) -> None:
        self.kubelet = kubelet
        self.api = kubelet.api
        self.name = manifest["metadata"]["name"]
        self.uid = manifest["metadata"]["uid"]
        self.spec = manifest["spec"]
        self.container = self.spec["containers"][0]
        self.machine = f"machine-{int(manifest['metadata']['labels'].get('apps.kubernetes.io/pod-index', 0)) % 3}"
        self.net = f"net{number}"
        self.address = f"fd77::{number + 2:x}" if kubelet.has_ipv6 else f"10.77.{1 + number // 250}.{1 + number % 250}"
        self.is_running = False
        self.is_ready = False
        self.deleted = threading.Event()

    def live(self) -> None:
        # The pod may be gone at any call of the API.
        with contextlib.suppress(OSError):
            self.api.call("POST", f"pods/{self.name}/binding", {"metadata": {"name": self.name}, "target": {"name": self.machine}})
        while not self.deleted.wait(1) and self.name in self.kubelet.held:
            pass
        run(f"ip netns add {self.net}")
        run(f"ip link add {self.net} up master pods type veth peer name eth0 netns {self.net}")
        run(f"ip -n {self.net} address add {self.address}/16 dev eth0 {'nodad' if self.kubelet.has_ipv6 else ''}")
        run(f"ip -n {self.net} link set eth0 up")
        run(f"ip -n {self.net} link set lo up")
        self.is_running = True
        code = 1
        while not self.deleted.wait(1):
            try:
                self.process = self.start()
            except OSError as error:
                print(f"{self.name} cannot start: {error}")
                continue
            code = self.watch()
            if self.spec["restartPolicy"] == "Never":
                break
        self.is_running = False
        run(f"ip link delete {self.net}")
        run(f"ip netns delete {self.net}")
        self.report("Failed" if code else "Succeeded", False)
        self.deleted.wait()
        with contextlib.suppress(OSError):
            self.api.call("DELETE", f"pods/{self.name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.api.call("GET", f"secrets/{name}")["data"].items()}

    def value(self, variable: Any) -> str:
        match variable.get("valueFrom"):
            case {"secretKeyRef": source}:
                return self.secret(source["name"])[source["key"]]
            case {"configMapKeyRef": source}:
                maps = self.api.call("GET", "configmaps")["items"]
                data = next((it["data"] for it in maps if it["metadata"]["name"] == source["name"]), dict[str, str]())
                return data.get(source["key"], "") if source.get("optional") else data[source["key"]]
            case {"fieldRef": source}:
                return {"metadata.name": self.name, "status.podIP": self.address, "spec.nodeName": self.machine}[source["fieldPath"]]
        return variable.get("value", "")

    def start(self) -> subprocess.Popen[bytes]:
        values = {variable["name"]: self.value(variable) for variable in self.container["env"]}
        for source in self.container.get("envFrom", []):
            values |= self.secret(source["secretRef"]["name"])
        words = [re.sub(r"\$\((\w+)\)", lambda found: values.get(found[1], found[0]), word) for word in self.container["args"]]
        user = self.spec["securityContext"]["runAsUser"]
        own = Path("pods", self.uid).resolve()
        (own / "run").mkdir(parents=True, exist_ok=True)
        data = own
        for mount in self.container.get("volumeMounts", []):
            volume = next(volume for volume in self.spec["volumes"] if volume["name"] == mount["name"])
            if "secret" in volume:
                folder = own / mount["mountPath"].lstrip("/")
                folder.mkdir(exist_ok=True)
                for name, text in self.secret(volume["secret"]["secretName"]).items():
                    (folder / name).write_text(text)
            elif "emptyDir" in volume:
                # A pod has no root of its own, so its arguments get another path.
                folder = own / volume["name"]
                folder.mkdir(exist_ok=True)
                shutil.chown(folder, user)
                words = [str(folder) if word == mount["mountPath"] else word for word in words]
            else:
                claim = self.api.call("GET", f"persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")
                data = Path("volumes", claim["metadata"]["uid"])
                data.mkdir(parents=True, exist_ok=True)
                shutil.chown(data, user)
        values["PATH"] = f"{Path('images', self.container['image']).resolve()}:/usr/sbin:/usr/bin"
        values["EAGLEDB_DEFAULTS"] = "protected-mode " + ("no" if self.container["image"] == "old" else "private")
        script = f'mount --bind {own}/run /run && exec setpriv --reuid {user} --regid {user} --clear-groups docker-entrypoint.sh "$@"'
        with open(f"{self.name}.log", "a") as log:
            line = ["ip", "netns", "exec", self.net, "sh", "-c", script, "sh", *words]
            return subprocess.Popen(line, cwd=data, env=values, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def watch(self) -> int:
        """Runs the probes until the container ends or must end. Returns its exit code."""
        liveness = Probe(self.container, "livenessProbe", True)
        readiness = Probe(self.container, "readinessProbe", False)
        self.report("Running", False)
        while not self.deleted.wait(0.2) and self.process.poll() is None and liveness.passes(self.address):
            if readiness.passes(self.address) != self.is_ready:
                self.report("Running", not self.is_ready)
        self.report("Running", False)
        self.process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(self.spec["terminationGracePeriodSeconds"])
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        return self.process.wait()

    def report(self, phase: str, is_ready: bool) -> None:
        self.is_ready = is_ready
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
        status = {"phase": phase, "podIP": self.address, "conditions": [ready]}
        with contextlib.suppress(OSError):
            self.api.call("PATCH", f"pods/{self.name}/status", {"metadata": {"uid": self.uid}, "status": status})


class Kubelet:
    """Sets up the network, starts the control plane, and runs its pods."""

    def __init__(self) -> None:
        self.pods: dict[str, Pod] = {}
        self.has_ipv6 = False
        # The names of pods that must not start yet.
        self.held: set[str] = set()
        for name, text in [("hosts", "127.0.0.1 localhost\n"), ("nsswitch.conf", "hosts: files\n")]:
            Path(name).write_text(text)
            run(f"mount --bind {name} /etc/{name}")
        run("mount -t tmpfs tmpfs /run")
        run("ip link set lo up")
        run("ip link add pods address 02:00:00:00:00:01 up type bridge")
        run("ip address add 10.77.0.1/16 dev pods")
        run("ip address add fd77::1/16 dev pods nodad")
        self.api = Api()
        threading.Thread(target=self.serve, daemon=True).start()

    def nodes(self) -> dict[str, Pod]:
        """The running pods of the StatefulSet."""
        return {pod.name: pod for pod in list(self.pods.values()) if pod.is_running and "subdomain" in pod.spec}

    def serve(self) -> None:
        while True:
            wait_for("the list of pods", self.follow)
            time.sleep(0.7)

    def follow(self) -> bool:
        listed = {manifest["metadata"]["uid"]: manifest for manifest in self.api.call("GET", "pods")["items"]}
        for uid in listed.keys() - self.pods.keys():
            self.pods[uid] = Pod(self, listed[uid], len(self.pods))
            threading.Thread(target=self.pods[uid].live, daemon=True).start()
        for uid, pod in self.pods.items():
            if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                pod.deleted.set()
        text = "127.0.0.1 localhost\n10.78.0.1 kubernetes.default.svc.cluster.local\n"
        for name, pod in self.nodes().items():
            domain = f"{pod.spec['subdomain']}.default.svc.cluster.local"
            text += f"{pod.address} {name}.{domain} {domain}\n"
        # In one write, so that no reader finds the file empty.
        with open("hosts", "r+") as hosts:
            hosts.write(text.ljust(4000, "\n"))
        return True
