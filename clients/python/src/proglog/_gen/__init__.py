"""The messages that `buf generate` makes from the protos.

They have their own descriptor pool, so that a program can also load other versions of the protos.
"""

from google.protobuf import any_pb2, descriptor_pool, duration_pb2, field_mask_pb2, timestamp_pb2

POOL = descriptor_pool.DescriptorPool()
for _module in (any_pb2, duration_pb2, field_mask_pb2, timestamp_pb2):
    POOL.AddSerializedFile(_module.DESCRIPTOR.serialized_pb)
