"""What a user meets first: the manual's examples, and the package beside other code."""

import re
import subprocess
import sys
from importlib import resources
from pathlib import Path

README = Path(__file__).parent.parent / "README.md"


def run_python(directory, *arguments):
    command = [sys.executable, *arguments]
    return subprocess.check_output(command, cwd=directory, text=True, timeout=30)


def test_the_examples_of_the_readme_print_what_they_say(node, tmp_path):
    examples = re.findall(r"```python\n(.*?)```", README.read_text(), re.DOTALL)
    program = "\n".join(examples).replace("127.0.0.1:7420", node.address)
    promised = re.findall(r"print\(.*\)  # (.*)", program)
    assert len(promised) == 2
    assert run_python(tmp_path, "-c", program).splitlines() == promised


def test_a_program_can_load_its_own_version_of_the_proto(node, tmp_path):
    proto = tmp_path / "ferrokit/v1/node.proto"
    proto.parent.mkdir(parents=True)
    proto.write_text('syntax = "proto3"; package ferrokit.v1; message Range { string own = 1; }')
    run_python(
        tmp_path, "-m", "grpc_tools.protoc", "-I.", "--python_out=.", "ferrokit/v1/node.proto"
    )
    program = f"""
import ferrokit
from ferrokit.v1 import node_pb2
print(node_pb2.Range(own="mine").own, ferrokit.connect("{node.url}").get(b"k"))
"""
    assert run_python(tmp_path, "-c", program) == "mine None\n"


def test_the_package_declares_its_types():
    assert resources.files("ferrokit").joinpath("py.typed").is_file()


def test_a_program_ends_although_its_watches_are_open(node, tmp_path):
    # It ends while the thread of the last watch is starting, and may hold a lock.
    program = f"""
import ferrokit
client = ferrokit.connect("{node.url}")
print(client.get(b"k"), flush=True)
watches = [client.watch(b"k") for _ in range(3)]
"""
    assert run_python(tmp_path, "-c", program) == "None\n"
