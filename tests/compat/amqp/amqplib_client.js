// Tests amqplib's promise API. tests/compat/amqp/README.md describes the features.
"use strict";
const amqp = require("amqplib");
const assert = require("assert/strict");
const crypto = require("crypto");
const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const execFile = require("util").promisify(require("child_process").execFile);

const URLS = process.env.AMQP_URL.split(",");
const REPLY_TO = "amq.rabbitmq.reply-to";
const TIMEOUT_MS = 60000;
const expect = assert.deepEqual;
const bodies = (messages) => messages.map((m) => m.content.toString());
const ignore = () => {};
let names = 0;
const newName = () => `${process.env.COMPAT_PREFIX}-${names++}`;

async function waitFor(condition, what) {
  for (const end = Date.now() + TIMEOUT_MS; Date.now() < end; await sleep(20)) {
    const value = await condition();
    if (value) return value;
  }
  throw new Error(`timed out waiting for ${what}`);
}

async function connect(url) {
  const tls = url.startsWith("amqps") ? { ca: [fs.readFileSync(process.env.FLOTILLA_CA_FILE)] } : {};
  return (await amqp.connect(url, { noDelay: true, ...tls })).on("error", ignore);
}

// A connection with a channel in confirm mode.
class Session {
  static async open(node = 0) {
    const s = new Session();
    s.connection = await connect(URLS[node % URLS.length]);
    s.channel = (await s.connection.createConfirmChannel()).on("error", ignore);
    return s;
  }

  async queue(options) {
    return (await this.channel.assertQueue(newName(), options)).queue;
  }

  async exchange(type, options) {
    return (await this.channel.assertExchange(newName(), type, options)).exchange;
  }

  async bound(exchange, key = "", args = {}) {
    const queue = await this.queue();
    await this.channel.bindQueue(queue, exchange, key, args);
    return queue;
  }

  publish(exchange, key, body, options = {}) {
    return new Promise((resolve, reject) =>
      this.channel.publish(exchange, key, Buffer.from(body), options, (error) => (error ? reject(error) : resolve())));
  }

  // Publishes all messages before it waits for the first confirm.
  send(queue, texts, options) {
    return Promise.all(texts.map((text) => this.publish("", queue, text, options)));
  }

  // Removes the ready messages and returns their bodies.
  async drain(queue) {
    const messages = [];
    for (let m; (m = await this.channel.get(queue, { noAck: true })); ) messages.push(m);
    return bodies(messages);
  }

  get(queue, noAck = true) {
    return waitFor(() => this.channel.get(queue, { noAck }), "a message");
  }

  // Returns an array to which the consumer adds its messages.
  async consume(queue, options) {
    const received = [];
    await this.channel.consume(queue, (m) => received.push(m), options);
    return received;
  }

  // Runs the action on a new channel, and returns the code with which the broker closed it, or null.
  async error(action) {
    const channel = await this.connection.createChannel();
    let code = null;
    channel.on("error", (e) => (code = e.code));
    try {
      await action(channel);
      await channel.prefetch(0);
      await channel.close();
    } catch (e) {
      if (code === null) throw e;
    }
    return code;
  }

  waitUntilDeleted(queue) {
    return waitFor(async () => (await this.error((c) => c.checkQueue(queue))) === 404, "the queue's deletion");
  }
}

const numbers = (count) => Array.from({ length: count }, (_, i) => String(i));
const deadLettersTo = (queue) => ({ deadLetterExchange: "", deadLetterRoutingKey: queue });
const nodes = async (...words) => (await execFile(process.env.COMPAT_NODES, words.map(String))).stdout;

async function withLeader(s, test) {
  const queue = await s.queue();
  try {
    await test(queue, Number(await nodes("leader", queue)));
  } finally {
    await nodes("start");
  }
}

// Publishes numbers before, while and after the node is killed, and adds the confirmed ones to the array.
async function sendDuringKill(s, queue, node, confirmed) {
  let next = 0;
  const send = () => Promise.all(numbers(20).map(async () => {
    const text = String(next++);
    await s.publish("", queue, text);
    confirmed.push(text);
  }));
  await send();
  let isKilled = false;
  const killer = nodes("kill", node).finally(() => (isKilled = true));
  try {
    while (!isKilled) await send();
  } finally {
    await killer;
  }
  await send();
}

const tests = {
  async declare(s) {
    const queue = await s.queue({ maxLength: 5 });
    await s.send(queue, ["a", "b"]);
    await waitFor(async () => (await s.channel.assertQueue(queue, { maxLength: 5 })).messageCount === 2, "the count");
    expect(await s.error((c) => c.assertQueue(queue, { maxLength: 6 })), 406);
    expect(await s.error((c) => c.assertQueue("amq." + queue)), 403);
    expect((await s.channel.purgeQueue(queue)).messageCount, 2);
    await s.channel.deleteQueue(queue);
    expect(await s.error((c) => c.checkQueue(queue)), 404);
  },

  async confirms(s) {
    const queue = await s.queue();
    await s.send(queue, numbers(2000));
    const received = await (await Session.open(1)).consume(queue, { noAck: true });
    await waitFor(() => received.length >= 2000, "all messages");
    expect(bodies(received), numbers(2000));
  },

  async return(s) {
    const exchange = await s.exchange("direct"), returned = [];
    s.channel.on("return", (m) => returned.push([m.fields.replyCode, m.fields.routingKey, m.content.toString()]));
    await s.publish(exchange, "nowhere", "dropped");
    await s.publish(exchange, "nowhere", "returned", { mandatory: true });
    expect(returned, [[312, "nowhere", "returned"]]);
    expect(await s.error((c) => c.publish(newName(), "", Buffer.from("lost"))), 404);
  },

  async direct(s) {
    const exchange = await s.exchange("direct");
    const red = await s.bound(exchange, "red"), green = await s.bound(exchange, "green");
    await s.publish(exchange, "red", "1");
    await s.publish(exchange, "blue", "2", { CC: "red", BCC: "green" });
    await s.channel.unbindQueue(red, exchange, "red");
    await s.publish(exchange, "red", "3");
    expect(await s.drain(red), ["1", "2"]);
    expect((await s.get(green)).properties.headers, { CC: ["red"] });
  },

  async fanout(s) {
    const exchange = await s.exchange("fanout");
    const queues = await Promise.all(["a", "b", "c"].map((key) => s.bound(exchange, key)));
    await (await Session.open(1)).publish(exchange, "ignored", "1");
    for (const queue of queues) expect(await s.drain(queue), ["1"]);
  },

  async topic(s) {
    const exchange = await s.exchange("topic");
    const prefix = await s.bound(exchange, "a.#"), middle = await s.bound(exchange, "*.b.*");
    for (const key of ["a", "a.b", "a.b.c", "x.b.c"]) await s.publish(exchange, key, key);
    expect([await s.drain(prefix), await s.drain(middle)], [["a", "a.b", "a.b.c"], ["a.b.c", "x.b.c"]]);
  },

  async headers(s) {
    const exchange = await s.exchange("headers");
    const all = await s.bound(exchange, "", { "x-match": "all", format: "pdf", pages: 2 });
    const any = await s.bound(exchange, "", { "x-match": "any", format: "pdf", pages: 2 });
    await s.publish(exchange, "", "both", { headers: { format: "pdf", pages: { "!": "long", value: 2 } } });
    await s.publish(exchange, "", "one", { headers: { pages: 2 } });
    await s.publish(exchange, "", "none");
    expect([await s.drain(all), await s.drain(any)], [["both"], ["both", "one"]]);
  },

  async "exchange-bindings"(s) {
    const alternate = await s.exchange("fanout"), inner = await s.exchange("fanout", { internal: true });
    const outer = await s.exchange("direct", { alternateExchange: alternate });
    await s.channel.bindExchange(inner, outer, "in");
    const routed = await s.bound(inner), unrouted = await s.bound(alternate);
    await s.publish(outer, "in", "1");
    await s.channel.unbindExchange(inner, outer, "in");
    await s.publish(outer, "in", "2");
    expect([await s.drain(routed), await s.drain(unrouted)], [["1"], ["2"]]);
  },

  async properties(s) {
    const headers = {
      text: "grüße", bytes: Buffer.from([0, 255]), flag: false, byte: -7, short: 300, int: 70000, long: 2 ** 40, double: 0.1,
      void: null, array: [1, "a", [null]], table: { inner: { a: 1 } }, time: { "!": "timestamp", value: 1700000000 },
      decimal: { "!": "decimal", value: { places: 2, digits: 314 } },
    };
    const properties = {
      contentType: "text/plain", contentEncoding: "utf-8", headers, deliveryMode: 2, priority: 3, correlationId: "c", replyTo: "r",
      expiration: "600000", messageId: "m", timestamp: 1700000000, type: "t", userId: new URL(URLS[0]).username, appId: "a",
      clusterId: undefined,
    };
    const queue = await s.queue();
    await s.send(queue, [""], properties);
    expect((await s.get(queue)).properties, properties);
  },

  async prefetch(s) {
    const queue = await s.queue();
    await s.send(queue, numbers(10));
    await s.channel.prefetch(3);
    const received = await s.consume(queue);
    await waitFor(() => received.length >= 3, "three messages");
    s.channel.ack(received[1], true);
    await waitFor(() => received.length >= 5, "two more messages");
    expect([await (await Session.open(1)).drain(queue), bodies(received)], [[..."56789"], [..."01234"]]);
  },

  async requeue(s) {
    const queue = await s.queue();
    await s.send(queue, numbers(3));
    await s.channel.prefetch(2);
    const received = await s.consume(queue);
    await waitFor(() => received.length >= 2, "two messages");
    s.channel.nackAll(true);
    await waitFor(() => received.length >= 4, "the redeliveries");
    expect([bodies(received), received.map((m) => m.fields.redelivered)], [[..."0101"], [false, false, true, true]]);
  },

  async ttl(s) {
    const dead = await s.queue();
    await s.send(await s.queue({ messageTtl: 50, ...deadLettersTo(dead) }), ["by queue"]);
    await s.send(await s.queue(deadLettersTo(dead)), ["by message"], { expiration: 50 });
    expect(bodies([await s.get(dead), await s.get(dead)]).sort(), ["by message", "by queue"]);
  },

  async "dead-letter"(s) {
    const dead = await s.queue(), queue = await s.queue(deadLettersTo(dead));
    await s.send(queue, ["poison"], { headers: { mine: 1 } });
    s.channel.nack(await s.get(queue, false), false, false);
    const { content, fields, properties: { headers } } = await s.get(dead);
    const [{ time, ...death }] = headers["x-death"];
    expect([content.toString(), fields.routingKey, headers.mine, time["!"]], ["poison", dead, 1, "timestamp"]);
    expect(death, { queue, reason: "rejected", count: 1, exchange: "", "routing-keys": [queue] });
  },

  async priority(s) {
    const queue = await s.queue({ maxPriority: 5 });
    for (const priority of [1, 5, 0, 3]) await s.send(queue, [String(priority)], { priority });
    const received = await s.consume(queue, { noAck: true });
    await waitFor(() => received.length >= 4, "all messages");
    expect(bodies(received), [..."5310"]);
  },

  async "max-length"(s) {
    const dropping = await s.queue({ arguments: { "x-max-length-bytes": 4 } });
    await s.send(dropping, ["11", "22", "33"]);
    expect(await s.drain(dropping), ["22", "33"]);
    const rejecting = await s.queue({ maxLength: 1, overflow: "reject-publish" });
    await s.send(rejecting, ["1"]);
    await assert.rejects(s.send(rejecting, ["2"]), /nacked/);
    expect(await s.drain(rejecting), ["1"]);
  },

  async exclusive(s) {
    const owner = await Session.open(1);
    const { queue } = await owner.channel.assertQueue("", { exclusive: true });
    expect(await s.error((c) => c.consume(queue, ignore)), 405);
    await s.send(queue, ["for the owner"]);
    expect(await owner.drain(queue), ["for the owner"]);
    await owner.connection.close();
    await s.waitUntilDeleted(queue);
  },

  async "auto-delete"(s) {
    const queue = await s.queue({ durable: false, autoDelete: true }), consumer = await Session.open(1);
    await s.send(queue, ["1"]);
    const received = await consumer.consume(queue);
    await waitFor(() => received.length > 0, "the message");
    await consumer.connection.close();
    await s.waitUntilDeleted(queue);
  },

  async "reply-to"(s) {
    const queue = await s.queue(), server = await Session.open(1);
    const replies = await s.consume(REPLY_TO, { noAck: true });
    await s.send(queue, ["ping"], { replyTo: REPLY_TO, correlationId: "7" });
    const { replyTo, correlationId } = (await server.get(queue)).properties;
    await server.send(replyTo, ["pong"], { correlationId });
    const reply = await waitFor(() => replies[0], "the reply");
    expect([reply.content.toString(), reply.properties.correlationId], ["pong", "7"]);
  },

  async large(s) {
    const queue = await s.queue(), body = crypto.randomBytes(5 * 1024 * 1024);
    await s.publish("", queue, body);
    assert.ok((await (await Session.open(1)).get(queue)).content.equals(body), "the body has changed");
  },

  async cancel(s) {
    const queue = await s.queue(), received = await s.consume(queue);
    await (await Session.open(1)).channel.deleteQueue(queue);
    await waitFor(() => received.length > 0, "basic.cancel");
    expect(received, [null]);
  },

  // ---- only for Flotilla ----

  "kill-leader": (s) => withLeader(s, async (queue, leader) => {
    const client = await Session.open(leader + 1), confirmed = [], received = await client.consume(queue);
    await sendDuringKill(client, queue, leader, confirmed);
    await waitFor(() => received.length >= confirmed.length, "all messages");
    expect([bodies(received), received.some((m) => m.fields.redelivered)], [numbers(confirmed.length), false]);
  }),

  // The killed node is also the leader.
  "kill-node": (s) => withLeader(s, async (queue, leader) => {
    const client = await Session.open(leader), confirmed = [];
    await client.channel.prefetch(5);
    await client.consume(queue);
    await assert.rejects(sendDuringKill(client, queue, leader, confirmed), /closed/i);
    const received = await (await Session.open(leader + 1)).consume(queue, { noAck: true });
    await waitFor(() => new Set([...bodies(received), ...confirmed]).size === new Set(bodies(received)).size, "all confirmed messages");
  }),

  async amqps(s) {
    const exchange = await s.exchange("topic"), queue = await s.bound(exchange, "#");
    await s.publish(exchange, "key", "secret");
    expect(await (await Session.open(1)).drain(queue), ["secret"]);
  },

  password: () => assert.rejects(connect(URLS[0].replace("@", "wrong@")), /403/),

  async acls(s) {
    expect(await s.error((c) => c.assertQueue("forbidden")), 403);
    expect(await s.error((c) => c.publish("amq.fanout", "", Buffer.from(""))), 403);
  },
};

async function main() {
  for (const feature of process.env.COMPAT_FEATURES.split(" ")) {
    try {
      await tests[feature](await Session.open());
      console.log("pass", feature);
    } catch (e) {
      console.log("fail", feature, String(e.stack).replace(/\s+/g, " "));
    }
  }
  process.stdout.write("", () => process.exit(0));
}

main();
