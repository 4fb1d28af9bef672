// Runs @confluentinc/schemaregistry for clients.py. Each request and each response is a line of JSON.
const readline = require('readline');
const sr = require('@confluentinc/schemaregistry');
const protobuf = require('@bufbuild/protobuf');
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt');

const VALUE = sr.SerdeType.VALUE;

async function serialize(client, { topic, kind, value, descriptors, address, order }) {
  if (kind === 'PROTOBUF') {
    const files = protobuf.fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, 'base64'));
    const type = protobuf.createFileRegistry(files).getMessage('shop.Order');
    const serializer = new sr.ProtobufSerializer(client, VALUE, { autoRegisterSchemas: true });
    serializer.registry.add(type);
    return serializer.serialize(topic, protobuf.create(type, value));
  }
  await client.register(order.references[0].subject, { schemaType: kind, schema: address });
  const useSchemaId = await client.register(`${topic}-value`, order);
  client.clearCaches();
  const Serializer = kind === 'AVRO' ? sr.AvroSerializer : sr.JsonSerializer;
  return new Serializer(client, VALUE, { useSchemaId, validate: true }).serialize(topic, value);
}

function deserialize(client, { topic, kind, payload }) {
  const Deserializer = { AVRO: sr.AvroDeserializer, JSON: sr.JsonDeserializer, PROTOBUF: sr.ProtobufDeserializer }[kind];
  return new Deserializer(client, VALUE, { validate: true }).deserialize(topic, Buffer.from(payload, 'hex'));
}

async function respond(request) {
  const client = new sr.SchemaRegistryClient({ baseURLs: request.urls, retriesWaitMs: 100, createAxiosDefaults: { timeout: 60000 } });
  try {
    return { result: request.payload ? await deserialize(client, request) : (await serialize(client, request)).toString('hex') };
  } catch (error) {
    return { error: [error.status, error.errorCode, error.stack] };
  }
}

readline.createInterface({ input: process.stdin }).on('line', async (line) => {
  console.log(JSON.stringify(await respond(JSON.parse(line)), (name, value) => (name === '$typeName' ? undefined : value)));
});
