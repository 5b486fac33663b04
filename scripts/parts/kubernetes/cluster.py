"""Starts Kubernetes around the running script."""

import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path

from harness.expectations import Failed, wait_until
from harness.process import log_tails

from . import control_plane, images, namespaces, network, nodes, pod_logs, tools, volumes
from .daemons import START_SECONDS, Daemon
from .layout import HOME, KUBECONFIG, LOGS

NODE_COUNT = 3
READY = HOME / "ready"


def enter(node_count: int = NODE_COUNT, logs: Path | None = None) -> None:
    """Runs the script anew, with the same arguments, beside a new Kubernetes, and exits with its status.

    It returns only inside. So a script that is started by `scripts/kubernetes` uses the Kubernetes that is there.
    """
    if is_inside():
        wait_until(READY.exists, "Kubernetes has started", START_SECONDS)
        return
    if reason := obstacle():
        sys.exit(reason)
    tools.install()
    # Nothing stays behind, however this process ends.
    command = ["setpriv", "--pdeathsig=KILL", *namespaces.UNSHARE, "--net", *namespaces.python_command("cluster")]
    command += [str(node_count), str(logs.resolve() if logs else LOGS), sys.executable, *sys.orig_argv[1:]]
    namespaces.leave_interrupts_to_children()
    sys.exit(subprocess.run(command, env=environment(), check=False).returncode)


def obstacle() -> str | None:
    """Why this machine cannot run the local Kubernetes."""
    if os.geteuid() != 0:
        return "the local Kubernetes needs root"
    missing = [program for program in ("ip", "nft", "openssl", "pgrep") if not shutil.which(program)]
    return f"the local Kubernetes needs {', '.join(missing)}" if missing else None


def is_inside() -> bool:
    return os.environ.get("KUBECONFIG") == str(KUBECONFIG)


def environment() -> dict[str, str]:
    inherited = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    return inherited | {
        "PATH": f"{tools.PATH}:{os.environ['PATH']}",
        "KUBECONFIG": str(KUBECONFIG),
        "KUBECACHEDIR": str(HOME / "cache"),
        "HELM_CACHE_HOME": str(HOME / "cache/helm"),
    }


def main() -> None:
    """The first process of the namespaces."""
    node_count, logs, *command = sys.argv[1:]
    namespaces.protect_machine()
    namespaces.cover(Path("/run"))
    LOGS.mkdir(parents=True)
    Path(logs).mkdir(parents=True, exist_ok=True)
    namespaces.bind(Path(logs), LOGS)
    threading.Thread(target=pod_logs.keep_forever, daemon=True).start()
    try:
        start(int(node_count))
    except Failed as failure:
        sys.exit(f"{log_tails(LOGS)}Kubernetes has not started: {failure}")
    READY.touch()
    namespaces.leave_interrupts_to_children()
    namespaces.reap_until_end(subprocess.Popen(command))


def start(node_count: int) -> None:
    network.create()
    api_server = control_plane.start_api_server()
    images.make_box()
    api_server.wait_until(control_plane.is_api_ready, "the API server is ready")
    controllers = control_plane.start_controllers()
    volumes.create_class("local", is_default=True)
    Daemon(*namespaces.python_command("volumes"), name="provisioner")
    nodes.create(node_count)
    network.start_services("node1")
    controllers.wait_until(control_plane.admits_pods, "pods are admitted")
