"""Kubernetes' API server and controllers, with etcd, on the loopback address of this network namespace."""

import http.client
import json
import os
import secrets
import ssl
import subprocess
from pathlib import Path
from typing import Any

from writers import wait_for

CONTROLLERS = "statefulset,deployment,replicaset,job,disruption,garbagecollector,serviceaccount,pvc-protection"
NEW_CERTIFICATE = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"


def run(line: str, *words: str) -> str:
    done = subprocess.run([*line.split(), *words], capture_output=True, text=True, check=False)
    if done.returncode:
        raise ChildProcessError(f"{line}: {done.stdout}{done.stderr}")
    return done.stdout


def spawn(line: str) -> None:
    with open(f"{line.split()[0]}.log", "w") as log:
        subprocess.Popen(line.split(), stdout=log, stderr=log)


class Api:
    """Starts the programs with their files in the working directory, and points kubectl and helm at them."""

    def __init__(self) -> None:
        self.token = secrets.token_hex()
        Path("tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        run(f"{NEW_CERTIFICATE} -keyout api.key -out api.crt -subj /CN=api -addext subjectAltName=IP:127.0.0.1")
        self.tls = ssl.create_default_context(cafile="api.crt")
        os.environ["KUBECONFIG"] = str(Path("kubeconfig").resolve())
        run("kubectl config set-cluster lab --server https://127.0.0.1:6443 --certificate-authority api.crt")
        run(f"kubectl config set-credentials lab --token {self.token}")
        run("kubectl config set-context lab --cluster lab --user lab")
        run("kubectl config use-context lab")
        spawn("etcd --data-dir /run/etcd")
        spawn(
            "kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 10.77.0.1"
            " --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --authorization-mode RBAC"
            " --service-account-issuer lab --service-account-key-file api.crt --service-account-signing-key-file api.key"
            " --service-cluster-ip-range 10.78.0.0/24"
        )
        wait_for("the API server", lambda: self.call("GET", "/api/v1/namespaces/default"))
        spawn(f"kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --controllers {CONTROLLERS}")
        wait_for("the controllers", lambda: self.call("GET", "serviceaccounts/default"))

    def call(self, method: str, path: str, body: object = None) -> Any:
        """A relative path is in the default namespace."""
        connection = http.client.HTTPSConnection("127.0.0.1", 6443, context=self.tls)
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        connection.request(method, os.path.join("/api/v1/namespaces/default", path), json.dumps(body) if body else None, headers)
        reply = connection.getresponse()
        text = reply.read().decode()
        connection.close()
        if reply.status >= 300:
            raise OSError(reply.status, text)
        return json.loads(text)
