// Tests the parts of the TypeScript library that the driver cannot reach. `run` starts it in the driver's project.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { queryObjects } from "node:v8";
import { Client } from "flotilla";
import { startFlotilla } from "flotilla/testing";

/** Returns a client of a new node with the queue "jobs", and the client's warnings. */
async function start(t) {
  const node = await startFlotilla();
  const warnings = [];
  const client = new Client({ urls: node.url, env: {}, logger: { warn: (text) => warnings.push(text) } });
  t.after(() => client.close().finally(node.stop));
  assert.ok((await fetch(`${node.url}/v1/queues/jobs`, { method: "PUT", body: "{}" })).ok);
  return { client, warnings, node };
}

test("input that would be lost is an error", async (t) => {
  const { client, node } = await start(t);
  for (const body of [new Blob(["a"]), Promise.resolve(1), new Map(), { nested: new Set() }, [NaN]])
    await assert.rejects(client.send("jobs", body), /JSON cannot represent/);
  for (const options of [{ headers: new Headers() }, { delay: 5000 }, { priority: NaN }, { key: 5 }])
    await assert.rejects(client.send("jobs", "", options), new RegExp(`option ${Object.keys(options)}`));
  assert.throws(() => client.worker("jobs", { timeout: 50 }, () => {}), /unknown option timeout;.*timeoutMs/);
  assert.throws(() => new Client({ url: node.url }), /unknown option url/);
  await assert.rejects(client.run({ grace: 1 }), /unknown option grace/);
  await assert.rejects(node.waitForMessages("jobs", { timeoutMs: 0 }), /it has 0/);
  await client.send("jobs", { at: new Date(0), absent: undefined }, { key: Buffer.from("k") });
  assert.deepEqual((await node.waitForMessages("jobs"))[0].json(), { at: "1970-01-01T00:00:00.000Z" });
});

test("a generator does not acknowledge its job", async (t) => {
  const { client, node } = await start(t);
  const body = JSON.stringify({ settings: { "max-attempts": "1" } });
  assert.ok((await fetch(`${node.url}/v1/queues/once`, { method: "PUT", body })).ok);
  void client.worker("once", { concurrency: 2 }, (job) => (job.json() ? function* () {} : async function* () {})()).run();
  await Promise.all([client.send("once", true), client.send("once", false)]);
  for (const { headers } of await node.waitForMessages("once.dead", { count: 2 }))
    assert.match(headers["flotilla-dead-error"], /^TypeError: the handler returned a generator/);
});

test("the returned result of a send is an empty reply", async (t) => {
  const { client, node } = await start(t);
  assert.ok((await fetch(`${node.url}/v1/queues/mail`, { method: "PUT", body: "{}" })).ok);
  void client.worker("jobs", (job) => job.send("mail", "")).run();
  assert.equal((await client.request("jobs", "")).text, "");
});

test("an invalid message fails alone in its batch", async (t) => {
  const { client } = await start(t);
  const options = [{}, { priority: 300 }, {}, { headers: { name: "\ud800" } }, { id: "é\n".repeat(200) }];
  const results = await Promise.allSettled(options.map((each) => client.send("jobs", "", each)));
  assert.deepEqual(results.map(({ reason }) => reason?.status), [undefined, 400, undefined, 400, undefined]);
});

test("a handler that blocks the event loop keeps its job", async (t) => {
  const { client, warnings } = await start(t);
  client.worker("jobs", { concurrency: 2 }, (job) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5000);
    return job.attempt;
  });
  void client.run();
  assert.equal((await client.request("jobs", "")).json(), 1);
  assert.deepEqual(warnings, []);
});

test("run fails when too many handlers hang", async (t) => {
  const { client } = await start(t);
  await Promise.all(Array.from({ length: 200 }, () => client.send("jobs", "")));
  client.worker("jobs", { concurrency: 20, timeoutMs: 1 }, () => new Promise(() => {}));
  await assert.rejects(client.run(), { code: "hung_handlers" });
});

test("run with a signal stops by it, and leaves SIGTERM alone", async (t) => {
  const { client } = await start(t);
  const stop = new AbortController();
  const listeners = process.listenerCount("SIGTERM");
  const running = client.worker("jobs", () => stop.abort()).run({ signal: stop.signal });
  assert.equal(process.listenerCount("SIGTERM"), listeners);
  await client.request("jobs", "");
  await running;
  await client.close();
  await assert.rejects(client.send("jobs", ""), { code: "closed" });
});

test("the token function runs again only after a 401", async (t) => {
  const server = createServer((request, response) => {
    response.statusCode = request.headers.authorization === "Bearer 1" ? 401 : 200;
    response.end('{"urls": [], "ready": true}');
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  let calls = 0;
  const client = new Client({ urls: `http://127.0.0.1:${server.address().port}`, token: async () => `${++calls}` });
  t.after(() => client.close().then(() => server.close()));
  for (let i = 0; i < 3; i++) await client.publish("orders", "");
  assert.equal(calls, 2);
});

test("a running worker keeps no signal of a finished job", async (t) => {
  const { client } = await start(t);
  void client.worker("jobs", { concurrency: 10 }, () => "done").run();
  await Promise.all(Array.from({ length: 300 }, () => client.request("jobs", "")));
  const count = queryObjects(AbortSignal, { format: "count" }); // It collects the garbage first.
  assert.ok(count < 150, `${count} signals are alive`);
});
