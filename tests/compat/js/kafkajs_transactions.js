// The commands that ../transactions.py defines, for kafkajs.
const { createRequire } = require('node:module');
const { createInterface } = require('node:readline');
const { Kafka, logLevel } = createRequire(`${process.env.COMPAT_MODULES}/`)('kafkajs');
const { bootstrap } = require('./common.js');

const kafka = new Kafka({ brokers: bootstrap, logLevel: logLevel.NOTHING });

function fail(error) {
  console.error(String(error));
  process.exit(1);
}

async function transact(producer) {
  let transaction;
  const steps = {
    begin: async () => { transaction = await producer.transaction(); },
    send: (topic, partition, value) => transaction.send({ topic, messages: [{ partition: Number(partition), value }] }),
    commit: () => transaction.commit(),
    abort: () => transaction.abort(),
  };
  console.log('result ok');
  for await (const line of createInterface({ input: process.stdin })) {
    const [step, ...words] = line.split(' ');
    console.log(`result ${await steps[step](...words).then(() => 'ok', String)}`);
  }
}

async function copy(producer, groupId, input, output) {
  const consumer = kafka.consumer({ groupId, sessionTimeout: 6000, heartbeatInterval: 500, maxWaitTimeInMs: 100 });
  // A rejoin would continue at the committed offsets, and kafkajs does not wait until those are stable (KIP-447).
  consumer.on(consumer.events.CRASH, (e) => fail(e.payload.error));
  consumer.on(consumer.events.REBALANCING, () => fail('the group rebalances'));
  await consumer.connect();
  await consumer.subscribe({ topic: input, fromBeginning: true });
  const copyBatch = async ({ partition, messages }) => {
    const offset = String(Number(messages.at(-1).offset) + 1);
    const transaction = await producer.transaction();
    await transaction.send({ topic: output, messages: messages.map(({ value }) => ({ partition, value })) });
    await transaction.sendOffsets({ consumerGroupId: groupId, topics: [{ topic: input, partitions: [{ partition, offset }] }] });
    await transaction.commit();
    console.log('copied');
  };
  await consumer.run({ autoCommit: false, eachBatch: ({ batch }) => copyBatch(batch).catch(fail) });
}

async function main(command, transactionalId, ...topics) {
  const producer = kafka.producer({ transactionalId, idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  await (await producer.transaction()).abort(); // kafkajs initializes the producer with its first transaction.
  await (command === 'transact' ? transact(producer) : copy(producer, transactionalId, ...topics));
}

main(...process.argv.slice(2)).catch(fail);
