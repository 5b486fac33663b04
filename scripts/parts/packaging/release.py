"""The objects of a rendered release, and its pods."""

import base64
import json
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.connection import Connection, as_bytes
from harness.expectations import passed
from harness.process import run

from .chart import NAMESPACE, Manifest, of_kind
from .kubelet import Objects, ServerPod, stop_together


class Release:
    def __init__(self, name: str, secrets: Objects, work: Path) -> None:
        self.work = work
        self.objects = dict(secrets)
        self.apply(name)
        self.pods = [self.new_pod(number) for number in range(self.stateful["spec"]["replicas"])]
        # The arguments of AUTH.
        self.login: list[str] = []
        self.tls: ssl.SSLContext | None = None

    def apply(self, rendering: str) -> None:
        """Changes the objects, but no pod."""
        self.manifests = read_manifests(rendering, self.work)
        [self.stateful] = of_kind(self.manifests, "StatefulSet")
        for it in of_kind(self.manifests, "ConfigMap"):
            self.objects["ConfigMap", it["metadata"]["name"]] = it["data"]
        for it in of_kind(self.manifests, "Secret"):
            files = {key: base64.b64decode(text).decode() for key, text in it["data"].items()}
            # The chart keeps a generated Secret by `lookup`, which `helm template` does not do.
            self.objects.setdefault(("Secret", it["metadata"]["name"]), files)

    def new_pod(self, number: int) -> ServerPod:
        return ServerPod(number, self.stateful, self.objects, self.work)

    def behind(self, suffix: str) -> list[ServerPod]:
        services = of_kind(self.manifests, "Service")
        [spec] = [it["spec"] for it in services if it["metadata"]["name"].endswith(suffix)]
        return [pod for pod in self.pods if spec["selector"].items() <= pod.labels.items()]

    def ask(self, pod: ServerPod, request: str) -> str:
        return self.ask_at(pod.host, pod.ports["redis"], request)

    def ask_at(self, host: str, port: int, request: str) -> str:
        with Connection(host, port, tls=self.tls) as connection:
            if self.login:
                connection.ask("AUTH", *self.login)
            reply = connection.ask(*request.split())
        return "" if reply is None else as_bytes(reply).decode()

    def use_tls(self, name: str) -> None:
        """Makes the Secret `certificates` for the release of that name."""
        key = self.work / f"{name}.key"
        certificate = self.work / f"{name}.crt"
        names = f"subjectAltName=DNS:*.{name}-ferrokit-headless.{NAMESPACE}.svc.cluster.local"
        request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server"]
        extensions = ["-addext", "basicConstraints=critical,CA:FALSE", "-addext", names]
        run(*request, *extensions, "-keyout", key, "-out", certificate)
        pem = certificate.read_text()
        files = {"tls.key": key.read_text(), "tls.crt": pem, "ca.crt": pem}
        self.objects["Secret", "certificates"] = files
        self.tls = ssl.create_default_context(cafile=certificate)
        self.tls.load_cert_chain(certificate, key)


def read_manifests(rendering: str, work: Path) -> list[Manifest]:
    return list(json.loads((work / f"{rendering}.manifests.json").read_text()))


@contextmanager
def installed(name: str, secrets: Objects, work: Path) -> Iterator[Release]:
    release = Release(name, secrets, work)
    try:
        yield release
        stop_together([pod for pod in release.pods if pod.process])
    except Exception:
        for log in sorted(work.glob(f"{name}-*.log")):
            print(f"-- {log.stem}\n{log.read_text()}", flush=True)
        raise
    passed(f"the pods of the release '{name}'")
