"""Compiles the node's .proto into the package. With --check, fails if the package is behind."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorSet

PROJECT = Path(__file__).resolve().parent
PACKAGE = PROJECT / "src/ferrokit"
PROTO_ROOT = PROJECT.parents[1] / "layers/node-grpc/proto"
STUB_HEADER = b"# Written by generate.py from ferrokit/v1/*.proto. Do not edit.\n"
NODE = "ferrokit/v1/node.proto"
CLUSTER = "ferrokit/v1/cluster.proto"
COMMITS = "ferrokit/v1/commits.proto"
# The rest of cluster.proto is for operators.
CLUSTER_MESSAGES = {"Position", "Hint", "LocateRequest", "LocateResponse"}


def protoc(*arguments: str) -> None:
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *arguments], check=True)


def compile_proto() -> dict[Path, bytes]:
    """Returns the generated files with their contents. All messages become one module."""
    with tempfile.TemporaryDirectory() as scratch:
        descriptors = Path(scratch, "node.binpb")
        stub = Path(scratch, "ferrokit/v1/node_pb2.pyi")
        files = [NODE, CLUSTER, COMMITS]
        protoc(f"--proto_path={PROTO_ROOT}", f"--descriptor_set_out={descriptors}", *files)
        node, cluster, commits = FileDescriptorSet.FromString(descriptors.read_bytes()).file
        node.message_type.extend(commits.message_type)
        node.enum_type.extend(commits.enum_type)
        node.message_type.extend(it for it in cluster.message_type if it.name in CLUSTER_MESSAGES)
        descriptors.write_bytes(FileDescriptorSet(file=[node]).SerializeToString())
        protoc(f"--descriptor_set_in={descriptors}", f"--pyi_out={scratch}", NODE)
        return {
            PACKAGE / "_wire.binpb": descriptors.read_bytes(),
            PACKAGE / "_wire.pyi": STUB_HEADER + stub.read_bytes(),
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true")
    arguments = parser.parse_args()
    for path, content in compile_proto().items():
        if not arguments.check:
            path.write_bytes(content)
        elif path.read_bytes() != content:
            sys.exit(f"{path} is not current. Run: {sys.executable} {__file__}")


if __name__ == "__main__":
    main()
