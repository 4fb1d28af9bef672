"""Confluent's serializers for Python and Node.js behind one interface.

Every call creates a new registry client, so that no result comes from a cache."""
import base64
import json
import os
import subprocess

from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

from compat.registry import schemas
from support.install import NODE_MODULES


def order_class(revision):
    files = descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(schemas.descriptors(revision)))
    return message_factory.GetMessages(files.file)["shop.Order"]


class Python:
    name = "python"

    def __init__(self, ca_file):
        self.ca_file = ca_file

    def registry(self, urls):
        return SchemaRegistryClient({"url": ",".join(urls), "ssl.ca.location": self.ca_file, "retries.wait.ms": 100, "timeout": 60})

    def serialize(self, urls, topic, kind, revision):
        context, value = SerializationContext(topic, MessageField.VALUE), schemas.value(revision)
        with self.registry(urls) as registry:
            if kind == "PROTOBUF":
                order = order_class(revision)
                return ProtobufSerializer(order, registry)(order(**value), context)
            registry.register_schema(schemas.REFERENCE[kind], Schema(schemas.ADDRESS[kind], kind))
            serializer = AvroSerializer if kind == "AVRO" else JSONSerializer
            return serializer(schema_registry_client=registry, schema_str=Schema.from_dict(schemas.order(kind, revision)))(value, context)

    def deserialize(self, urls, topic, kind, payload):
        context = SerializationContext(topic, MessageField.VALUE)
        with self.registry(urls) as registry:
            if kind == "PROTOBUF":
                return json_format.MessageToDict(ProtobufDeserializer(order_class(2), schema_registry_client=registry)(payload, context))
            deserializer = AvroDeserializer if kind == "AVRO" else JSONDeserializer
            return deserializer(schema_registry_client=registry, schema_str=None)(payload, context)


class Node:
    name = "node"

    def __init__(self, ca_file):
        self.process = subprocess.Popen(["node", os.path.join(os.path.dirname(__file__), "serializers.js")], encoding="utf-8",
                                        env=dict(os.environ, NODE_PATH=NODE_MODULES, NODE_EXTRA_CA_CERTS=ca_file or ""),
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def call(self, **request):
        print(json.dumps(request), file=self.process.stdin, flush=True)
        response = json.loads(self.process.stdout.readline())
        if "error" in response:
            raise SchemaRegistryError(*response["error"])
        return response["result"]

    def serialize(self, urls, topic, kind, revision):
        source = ({"descriptors": schemas.descriptors(revision)} if kind == "PROTOBUF" else
                  {"address": schemas.ADDRESS[kind], "order": schemas.order(kind, revision)})
        return bytes.fromhex(self.call(urls=urls, topic=topic, kind=kind, value=schemas.value(revision), **source))

    def deserialize(self, urls, topic, kind, payload):
        return self.call(urls=urls, topic=topic, kind=kind, payload=payload.hex())

    def close(self):
        self.process.kill()
        self.process.communicate()
