/** A real node for each test, with any test runner. */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { checkOptions } from "./arguments.js";
import { Client } from "./client.js";
import { FlotillaError, messageOf } from "./errors.js";
import { Message, type StoredRecord } from "./message.js";
import { sleep, withTimeout } from "./time.js";

export interface TestNodeOptions {
  /** The application's topics and queues: the path of a file in the format of `flotilla apply`. */
  definitions?: string | URL | undefined;
  /** The path of the command. Default: `flotilla`, from the `PATH`. */
  program?: string | undefined;
}

export interface WaitOptions {
  count?: number | undefined;
  timeoutMs?: number | undefined;
}

export interface TestNode {
  /** A client of this node, which ignores the variables of the environment. */
  readonly client: Client;
  /** The URL of the HTTP API, for `FLOTILLA_HTTP` or a further client. */
  readonly url: string;
  /** The address of each protocol, such as `kafka` and `amqp`, as `flotilla dev --json` prints it. */
  readonly addresses: Readonly<Record<string, string>>;
  /**
   * Resolves to a queue's first `count` messages, by default 1, as soon as it has them, and does not consume
   * them. The queue may still be missing, as a dead-letter queue is. The default timeout is 10 seconds.
   */
  readonly waitForMessages: (queue: string, options?: WaitOptions) => Promise<Message[]>;
  /** Closes the client, which stops its workers. Then stops the node and deletes its data. */
  readonly stop: () => Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

const START_TIMEOUT_MS = 60_000;
const LOG_MAX = 8192;

/**
 * Starts `flotilla dev` on free ports, and resolves when it is ready.
 *
 * @example
 * const { client, stop } = await startFlotilla({ definitions: "flotilla.yaml" });
 * t.after(stop);
 */
export async function startFlotilla(options: TestNodeOptions = {}): Promise<TestNode> {
  checkOptions(options, { definitions: "String or URL", program: "String" });
  const { definitions, program = "flotilla" } = options;
  const args = ["dev", "--any-ports", "--json"];
  if (definitions)
    args.push("--definitions", typeof definitions === "string" ? definitions : fileURLToPath(definitions));
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (log = (log + text).slice(-LOG_MAX)));
  child.on(
    "error",
    (error) => (log += `${messageOf(error)}; put flotilla on the PATH, or set the option program`),
  );

  const kill = () => void child.kill();
  process.once("exit", kill); // In case a test does not stop its node.
  const closed = new Promise((resolve) => child.once("close", resolve)).then(() => process.off("exit", kill));
  const stopNode = async () => {
    kill();
    await closed;
  };

  const failure = (what: string) => new FlotillaError("start_failed", `flotilla dev ${what}: ${log.trim()}`);
  const limit = { timeoutMs: START_TIMEOUT_MS, reason: () => failure("is not ready in time") };
  try {
    const addresses = await withTimeout(limit, async () => {
      for await (const line of createInterface(child.stdout)) return JSON.parse(line) as { http: string };
      await closed;
      throw failure("has failed");
    });
    const client = new Client({ urls: addresses.http, env: {} });
    const stop = () => client.close().finally(stopNode);
    const waitForMessages = browse.bind(undefined, addresses.http);
    return { client, url: addresses.http, addresses, waitForMessages, stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stopNode();
    throw error;
  }
}

async function browse(url: string, queue: string, options: WaitOptions = {}): Promise<Message[]> {
  checkOptions(options, { count: "Number", timeoutMs: "Number" });
  const { count = 1, timeoutMs = 10_000 } = options;
  for (const end = performance.now() + timeoutMs; ; await sleep(20)) {
    const response = await fetch(`${url}/v1/queues/${encodeURIComponent(queue)}/messages?limit=${count}`);
    const result = (await response.json()) as { messages?: StoredRecord[]; detail?: string };
    const { messages = [], detail = `it has ${messages.length}` } = result;
    if (messages.length >= count) return messages.map((record) => new Message(record));
    if (performance.now() < end) continue;
    const expected = `expected ${count} messages in the queue ${queue}`;
    throw new FlotillaError("deadline_exceeded", `${expected}, but ${detail}`);
  }
}
