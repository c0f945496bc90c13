"""Prints serialized.json: what the serializers of confluent-kafka register and write.

    pip install 'confluent-kafka[avro,json,protobuf]==2.16.2' grpcio-tools
    python generate.py > serialized.json
"""

import base64
import importlib
import json
import subprocess
import sys
import tempfile
import threading
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf.descriptor_pb2 import FileDescriptorProto

PROTOS = {
    "shop/buyer.proto": 'syntax = "proto3"; package shop; message Buyer { string full_name = 1; }',
    "shop/order.proto": """syntax = "proto3"; package shop;
import "shop/buyer.proto"; import "google/protobuf/timestamp.proto";
enum State { NEW = 0; PAID = 1; }
message Order {
  int64 id = 1; uint64 serial = 2; Buyer buyer = 3; State state = 4; bytes token = 5;
  google.protobuf.Timestamp time = 6; map<int64, string> notes = 7;
}
message Refund { message Reason {} message Line { sint64 cents = 1; } }""",
}

responses, ids, values = {}, {}, {}


class Registry(BaseHTTPRequestHandler):
    """Stores one version of each subject. As registries do, it returns Protobuf schemas as text."""

    def do_POST(self):
        sent = json.loads(self.rfile.read(int(self.headers["content-length"])))
        subject = self.path.split("?")[0].split("/")[2]
        stored = dict(sent)
        if sent.get("schemaType") == "PROTOBUF":
            stored["schema"] = PROTOS[FileDescriptorProto.FromString(base64.b64decode(sent["schema"])).name]
        names = {"id": ids.setdefault(sent["schema"], len(ids) + 1), "subject": subject, "version": 1}
        if subject.endswith("-value"):
            responses[f"/schemas/ids/{names['id']}"] = stored
        else:
            responses[f"/subjects/{subject}/versions/1"] = stored | names
        self.reply(sent | names)

    def do_GET(self):
        self.reply(responses.get(self.path.split("?")[0], []))

    def reply(self, body):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


server = HTTPServer(("127.0.0.1", 0), Registry)
threading.Thread(target=server.serve_forever, daemon=True).start()
client = SchemaRegistryClient({"url": f"http://127.0.0.1:{server.server_port}"})


def write(name, serializer, value):
    values[name] = base64.b64encode(serializer(value, SerializationContext(name, "value"))).decode()


def record(name, referred, /, **types):
    fields = [{"name": field, "type": kind} for field, kind in types.items()]
    text = json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": fields})
    return Schema(text, "AVRO", [SchemaReference(f"shop.{one}", one, 1) for one in referred])


client.register_schema("City", record("City", [], name="string"))
client.register_schema("Buyer", record("Buyer", ["City"], city="shop.City"))
order = record(
    "Order",
    ["Buyer"],
    id="long",
    time=["null", {"type": "long", "logicalType": "timestamp-nanos"}],
    buyers={"type": "array", "items": "Buyer"},
    counts={"type": "map", "values": ["null", "long"]},
    price=["null", {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}],
    token="bytes",
    ratio="double",
)
fields = {"id": 2**63 - 1, "time": -(2**63), "buyers": [{"city": {"name": "<b>Köln</b>"}}]}
fields |= {"counts": {"a": 1, "b": None}, "price": Decimal("-0.05"), "token": b"\xff", "ratio": float("nan")}
write("avro", AvroSerializer(client, order), fields)
write("avroString", AvroSerializer(client, '"string"'), "order-1")
write("avroBytes", AvroSerializer(client, '"bytes"'), b"\xff")
write("json", JSONSerializer('{"title":"Order","type":"object"}', client), {"id": 2**63 - 1})

with tempfile.TemporaryDirectory() as directory:
    Path(directory, "shop").mkdir()
    for name, text in PROTOS.items():
        Path(directory, name).write_text(text)
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", "--python_out=.", *PROTOS], cwd=directory, check=True)
    sys.path.append(directory)
    shop = importlib.import_module("shop.order_pb2")
fields = {"id": -(2**63), "serial": 2**64 - 1, "buyer": {"full_name": "Zoë"}, "state": "PAID"}
fields |= {"token": b"\xff", "time": {"seconds": 7}, "notes": {2**63 - 1: "last"}}
write("protobuf", ProtobufSerializer(shop.Order, client), shop.Order(**fields))
write("protobufNested", ProtobufSerializer(shop.Refund.Line, client), shop.Refund.Line(cents=-5))

print(json.dumps({"responses": responses, "values": values}, indent=2))
