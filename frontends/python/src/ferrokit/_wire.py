"""The messages and enums of the node's .proto. Their types are in _wire.pyi.

They live in a descriptor pool of their own. The default pool refuses a second definition of a
name, so a program could not also load another version of the .proto.
"""

from importlib import resources

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper

_compiled = resources.files(__package__).joinpath("_wire.binpb").read_bytes()
(_file,) = descriptor_pb2.FileDescriptorSet.FromString(_compiled).file
_pool = descriptor_pool.DescriptorPool()
DESCRIPTOR = _pool.AddSerializedFile(_file.SerializeToString())

for _message in DESCRIPTOR.message_types_by_name.values():
    globals()[_message.name] = message_factory.GetMessageClass(_message)

for _enum in DESCRIPTOR.enum_types_by_name.values():
    globals()[_enum.name] = EnumTypeWrapper(_enum)
    globals().update({value.name: value.number for value in _enum.values})
