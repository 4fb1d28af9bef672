// Services on NestJS, with the Kafka or the RMQ transport. driver.py defines the commands.
// Settings that are not named here have their defaults.
require("reflect-metadata");
const readline = require("readline");
const { Controller, Module } = require("@nestjs/common");
const { NestFactory } = require("@nestjs/core");
const nest = require("@nestjs/microservices");
const { from, lastValueFrom, retry, defer, timeout, toArray } = require("rxjs");

const MAX_ATTEMPTS = 3;
const attempts = new Map();
let running = [];  // Each has close().
let transport;

// Reports a delivery, and returns whether this attempt must fail.
function receive(handler, order, headers = {}) {
    console.log("received " + JSON.stringify({ handler, id: order.id, headers }));
    const name = handler + " " + order.id;
    attempts.set(name, (attempts.get(name) ?? 0) + 1);
    return attempts.get(name) <= order.failures;
}

// Starts a microservice with one handler. JavaScript has no syntax for decorators, so they are called as functions.
async function serve(options, pattern, handler) {
    class Handlers { handle(order, context) { return handler(order, context); } }
    nest.Payload()(Handlers.prototype, "handle", 0);
    nest.Ctx()(Handlers.prototype, "handle", 1);
    pattern(Handlers.prototype, "handle", Object.getOwnPropertyDescriptor(Handlers.prototype, "handle"));
    Controller()(Handlers);
    class Service {}
    Module({ controllers: [Handlers] })(Service);
    const service = await NestFactory.createMicroservice(Service, { ...options, logger: ["error", "warn"] });
    running.push(service);
    await service.listen();
}

async function connect(options, prepare = () => {}) {
    const client = nest.ClientProxyFactory.create(options);
    running.push(client);
    prepare(client);
    await client.connect();
    return client;
}

function quote(order) {
    if (receive("quotes", order)) throw new nest.RpcException("declined");
    return from([order.id + "/1", order.id + "/2"]);
}

async function startKafka(brokers) {
    const options = (groupId, more) =>
        ({ transport: nest.Transport.KAFKA, options: { client: { brokers }, consumer: { groupId }, subscribe: { fromBeginning: true }, ...more } });
    const on = (topic, group, handler, more) => serve(options(group, more), nest.EventPattern(topic), handler);
    const headers = (context) => ({ ...context.getMessage().headers, partition: context.getPartition() });
    const recording = (name) => (order, context) => void receive(name, order, headers(context));
    const next = (context) => ({ partition: context.getPartition(), offset: String(Number(context.getMessage().offset) + 1) });
    const record = (order) => ({ key: order.key, value: order, headers: { trace: "trace-" + order.id } });

    const client = await connect(options("caller"), (c) => c.subscribeToResponseOf("quotes"));
    // Nest leaves topics to the broker's automatic creation, which does not choose a number of partitions.
    const admin = client.unwrap().admin();
    await admin.createTopics({ topics: [{ topic: "orders", numPartitions: 4 }, { topic: "accounts", numPartitions: 3 }] });
    await admin.disconnect();
    const transactional = client.unwrap().producer({ transactionalId: "transfers", idempotent: true, maxInFlightRequests: 1 });
    await transactional.connect();
    running.push({ close: () => transactional.disconnect() });

    await Promise.all([
        on("orders", "billing", recording("billing1")),
        on("orders", "billing", recording("billing2")),
        on("orders", "shipping", recording("shipping")),
        on("accounts", "accounts", recording("accounts")),
        on("batches", "batches", recording("batches")),
        on("ledger", "ledger", recording("ledger")),
        on("dead", "dead", recording("dead")),
        serve(options("quotes"), nest.MessagePattern("quotes"), quote),
        // After the exception, kafkajs fetches the record again.
        on("payments", "payments", async (order, context) => {
            if (!receive("payments", order, headers(context))) return;
            if (attempts.get("payments " + order.id) < MAX_ATTEMPTS) throw new nest.KafkaRetriableException("declined");
            await lastValueFrom(client.emit("dead", { value: order, headers: { ...context.getMessage().headers, origin: context.getTopic() } }));
        }),
        on("manual", "manual", async (order, context) => {
            const consumer = context.getConsumer(), topic = context.getTopic();
            if (receive("manual", order)) consumer.seek({ topic, partition: context.getPartition(), offset: context.getMessage().offset });
            else await consumer.commitOffsets([{ topic, ...next(context) }]);
        }, { run: { autoCommit: false } }),
        on("transfers", "transfers", async (order, context) => {
            const fails = receive("transfers", order);
            const forward = async (topic, commits) => {
                const transaction = await transactional.transaction();
                try {
                    await transaction.send({ topic, messages: [{ value: JSON.stringify(order) }] });
                    await transaction.sendOffsets({ consumerGroupId: "transfers-server", topics: [{ topic: "transfers", partitions: [next(context)] }] });
                    if (commits) await transaction.commit();
                } finally {
                    if (transaction.isActive()) await transaction.abort();
                }
            };
            await forward("ledger", !fails);
            if (fails) await forward("dead", true);
        }, { run: { autoCommit: false } }),
    ]);
    return {
        send: (topic, orders) => lastValueFrom(client.emitBatch(topic, { messages: orders.map(record) })),
        request: (order) => client.send("quotes", record(order)),
    };
}

async function startAmqp(urls) {
    const deadLetters = (queue) => ({ deadLetterExchange: "", deadLetterRoutingKey: queue });
    const queueOptions = {
        payments: deadLetters("dead"),
        cycle: deadLetters("cycle.wait"),
        "cycle.wait": { ...deadLetters("cycle"), messageTtl: 200 },
        limited: { ...deadLetters("dead"), arguments: { "x-queue-type": "quorum", "x-delivery-limit": 2 } },
    };
    const options = (queue, more) => ({ transport: nest.Transport.RMQ, options: { urls, queue, queueOptions: queueOptions[queue], ...more } });
    const orders = { exchange: "orders", wildcards: true };
    const headers = (context) => ({ ...context.getMessage().properties.headers, redelivered: context.getMessage().fields.redelivered });
    // The default, noAck, loses the messages that are in flight when a connection ends, with any broker.
    const on = (queue, handler) => serve(options(queue, { noAck: false }), nest.EventPattern(queue), handler);
    const settle = (context, method, ...more) => context.getChannelRef()[method](context.getMessage(), ...more);
    const requeueing = (name) => (order, context) => settle(context, receive(name, order, headers(context)) ? "nack" : "ack");
    const subscribe = (name, queue, more) => serve(options(queue, { ...orders, noAck: false, ...more }), nest.EventPattern("orders"), requeueing(name));

    await Promise.all([
        subscribe("billing1", "billing"),
        subscribe("billing2", "billing"),
        subscribe("shipping", "shipping"),
        subscribe("anonymous", "", { queueOptions: { exclusive: true, durable: false } }),
        ...["accounts", "manual", "limited"].map((queue) => on(queue, requeueing(queue))),
        serve(options("quotes"), nest.MessagePattern("quotes"), quote),
        serve(options("dead"), nest.EventPattern(["payments", "limited"]), (order, context) => void receive("dead", order, headers(context))),
        on("payments", async (order, context) => {
            const attempt = defer(async () => { if (receive("payments", order, headers(context))) throw new Error("declined"); });
            await lastValueFrom(attempt.pipe(retry(MAX_ATTEMPTS - 1))).then(() => settle(context, "ack"), () => settle(context, "reject", false));
        }),
        // Gives up when the broker has counted three rejections.
        on("cycle", (order, context) => {
            if (receive("cycle", order, headers(context)) && headers(context)["x-death"]?.[0].count !== 3) settle(context, "nack", false, false);
            else settle(context, "ack");
        }),
    ]);
    const clients = { orders: await connect(options("orders", orders)) };
    for (const queue of ["accounts", "quotes", "manual", ...Object.keys(queueOptions)]) clients[queue] = await connect(options(queue));
    const record = (order) => new nest.RmqRecordBuilder(order).setOptions({ headers: { trace: "trace-" + order.id } }).build();
    return {
        send: (queue, batch) => Promise.all(batch.map((order) => lastValueFrom(clients[queue].emit(queue, record(order))))),
        request: (order) => clients.quotes.send("quotes", order),
    };
}

const commands = {
    async start(protocol, addresses) {
        transport = await (protocol === "kafka" ? startKafka : startAmqp)(addresses.split(","));
    },
    async stop() {
        await Promise.all(running.splice(0).map((part) => part.close()));
    },
    async send(destination, key, failures, ...ids) {
        await transport.send(destination, ids.map((id) => ({ id, key, failures: Number(failures) })));
    },
    async request(timeoutMs, failures, id) {
        return (await lastValueFrom(transport.request({ id, key: id, failures: Number(failures) }).pipe(timeout(Number(timeoutMs)), toArray()))).join(" ");
    },
};

readline.createInterface({ input: process.stdin }).on("close", () => process.exit()).on("line", (line) => {
    const [number, command, ...words] = line.split(" ");
    commands[command](...words).then((result) => console.log(number, "ok", result ?? ""),
                                     (error) => console.log(number, "error", JSON.stringify(error.message ?? error)));
});
