// The adapter for kafkajs; common.js defines the interface.
const { createRequire } = require('node:module');
const { Kafka, CompressionTypes, logLevel, AclResourceTypes, AclOperationTypes, AclPermissionTypes, ResourcePatternTypes } =
  createRequire(`${process.env.COMPAT_MODULES}/`)('kafkajs');
const { main, bootstrap, security, sleep } = require('./common.js');

const kafka = new Kafka({ brokers: bootstrap, ssl: security.tls, sasl: security.sasl, logLevel: logLevel.NOTHING,
  reauthenticationThreshold: 1000 }); // The default of ten seconds exceeds the sessions of the test.
const text = (b) => (b === null || b === undefined ? null : b.toString());
const record = (partition, m) => ({
  partition,
  offset: Number(m.offset),
  key: text(m.key),
  value: text(m.value),
  headers: Object.fromEntries(Object.entries(m.headers ?? {}).map(([k, v]) => [k, text(v)])),
  timestamp: Number(m.timestamp),
});

async function withAdmin(f) {
  const admin = kafka.admin();
  await admin.connect();
  try {
    return await f(admin);
  } finally {
    await admin.disconnect();
  }
}

async function withProducer(options, f) {
  const producer = kafka.producer(options);
  await producer.connect();
  try {
    return await f(producer);
  } finally {
    await producer.disconnect();
  }
}

const rule = (name) => ({
  resourceType: AclResourceTypes.TOPIC, resourceName: name, resourcePatternType: ResourcePatternTypes.PREFIXED,
  principal: `User:${name}`, host: '*', operation: AclOperationTypes.WRITE, permissionType: AclPermissionTypes.ALLOW,
});

let readers = 0;

main({
  codecs: ['gzip'],
  create: (topic, numPartitions) =>
    withAdmin((a) => a.createTopics({ topics: [{ topic, numPartitions, replicationFactor: 3 }], waitForLeaders: true })),
  produce: (topic, messages, { compression, idempotent }) =>
    withProducer({ idempotent: !!idempotent, maxInFlightRequests: idempotent ? 1 : undefined }, (p) =>
      p.send({
        topic,
        acks: -1,
        compression: compression === 'gzip' ? CompressionTypes.GZIP : CompressionTypes.None,
        messages: messages.map((m) => ({ ...m, timestamp: m.timestamp ? String(m.timestamp) : undefined })),
      })),
  async read(topic, partition, { from }, count, timeoutMs) {
    const position = (await withAdmin((a) => (from.time ? a.fetchTopicOffsetsByTimestamp(topic, from.time) : a.fetchTopicOffsets(topic))))
      .find((o) => o.partition === partition);
    const ends = await withAdmin((a) => a.fetchTopicOffsets(topic));
    const end = Number(ends.find((o) => o.partition === partition).high);
    const start = from === 'start' ? Number(position.low) : from.time ? Number(position.offset) : from.offset;
    if (start >= end) return [];
    const consumer = kafka.consumer({ groupId: `${topic}-reader-${++readers}` });
    const records = [];
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    consumer.run({
      autoCommit: false,
      eachMessage: async ({ partition: p, message }) => {
        if (p === partition && Number(message.offset) >= start) records.push(record(p, message));
      },
    });
    consumer.seek({ topic, partition, offset: String(start) });
    for (const until = Date.now() + timeoutMs; Date.now() < until; await sleep(20))
      if (records.length >= (count ?? end - start)) break;
    await consumer.disconnect();
    return records;
  },
  async member(topic, group) {
    const consumer = kafka.consumer({ groupId: group });
    const records = [];
    let assigned = 0, committed = null;
    consumer.on(consumer.events.COMMIT_OFFSETS, (e) => {
      committed = String(e.payload.topics[0].partitions[0].offset);
    });
    consumer.on(consumer.events.CRASH, (e) => console.error(e.payload.error));
    consumer.on(consumer.events.GROUP_JOIN, (e) => {
      assigned = (e.payload.memberAssignment[topic] ?? []).length;
    });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({ eachMessage: async ({ partition, message }) => records.push(record(partition, message)) });
    return {
      records,
      assigned: () => assigned,
      // commitOffsets also resolves, without committing, if the consumer has stopped in order to restart.
      // Only the COMMIT_OFFSETS event shows that the coordinator acknowledged the offset.
      async commit() {
        const offset = String(records.at(-1).offset + 1);
        await consumer.commitOffsets([{ topic, partition: 0, offset }]);
        if (committed !== offset) throw new Error(`offset ${offset} was not acknowledged`);
      },
      close: () => consumer.disconnect(),
    };
  },
  produceForever: (topic, stopped, acked) =>
    withProducer({ idempotent: true, maxInFlightRequests: 1 }, async (p) => {
      for (let n = 0; !stopped(); n++) {
        try {
          await p.send({ topic, acks: -1, messages: [{ value: `${n}` }] });
          acked.push(`${n}`);
        } catch {
          await sleep(50);
        }
      }
    }),
  add: (name) => withAdmin((a) => a.createAcls({ acl: [rule(name)] })),
  remove: (name) =>
    withAdmin(async (a) => {
      for (const resource of (await a.describeAcls(rule(name))).resources) console.log(`acl ${resource.acls[0].principal}`);
      await a.deleteAcls({ filters: [rule(name)] });
    }),
});
