// KafkaJS. Its consumer restarts itself after a retriable error. See ../clients.py.
const { Kafka } = require('kafkajs');
const { setTimeout: sleep } = require('node:timers/promises');

const LANES = [0, 1, 2], PACE_MS = 200;
const [servers, name] = process.argv.slice(2);
const kafka = new Kafka({ brokers: servers.split(',') });

async function produce(producer, partition) {
  for (let number = 0; ; number++) {
    await producer.send({ topic: name, messages: [{ partition, value: `${number}` }] })
      .then(() => console.log(`sent ${partition} ${number}`), (error) => console.log(`failed ${error}`));
    await sleep(PACE_MS);
  }
}

async function main() {
  const producer = kafka.producer(), consumer = kafka.consumer({ groupId: name });
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || process.exit(1));
  await producer.connect();
  await consumer.connect();
  await consumer.subscribe({ topic: name });
  await consumer.run({ eachMessage: async ({ partition, message }) => console.log(`received ${partition} ${message.value}`) });
  await Promise.all(LANES.map((lane) => produce(producer, lane)));
}

main();
