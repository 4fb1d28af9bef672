// Runs the commands of the conformance suite with the TypeScript library. driver.py has the same interface.
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type FlotillaError, type Job, Reject, Retry, type Sender } from "flotilla";

interface Body {
  json?: unknown;
  text?: string;
  hex?: string;
}

interface Command extends Body {
  op: "send" | "publish" | "request";
  to: string;
  key?: string;
  id?: string;
  n?: number | string;
  forward?: boolean;
  headers?: Record<string, string>;
  delay?: number;
  priority?: number;
  timeout?: number;
}

type Step =
  | { do: "await_cancel" | "hang" | "crash" }
  | { do: "sleep"; seconds: number }
  | { do: "await_file"; path: string }
  | { do: "raise" | "reject"; text: string; repeat?: number }
  | { do: "retry"; after: number }
  | ({ do: "call"; by_client?: boolean; may_fail?: boolean } & Command)
  | ({ do: "return" } & Body);

type Settings = { queue: string; vhost?: string; steps?: Step[][] } & Partial<
  Record<"concurrency" | "timeout" | "lease" | "grace" | "deadline", number>
>;

const print = (line: object) => console.log(JSON.stringify(line));
const ms = (seconds: number | undefined) => (seconds == null ? undefined : seconds * 1000);
const bodyOf = ({ json, text, hex }: Body) => (hex === undefined ? (text ?? json) : Buffer.from(hex, "hex"));

async function perform(sender: Sender, command: Command, job?: Job) {
  const { op, to, key, id, headers, delay, priority, timeout } = command;
  const options = {
    key,
    id: job ? id?.replace("$id", () => job.id) : id,
    headers: command.forward ? { ...job?.headers, ...headers } : headers,
    priority,
    delayMs: ms(delay),
    timeoutMs: ms(timeout),
  };
  let body = bodyOf(command);
  if (job && typeof body === "string")
    body = body.replace("$queue", job.queue).replace("$body", job.text).replace("$attempt", `${job.attempt}`);
  try {
    const result = await sender[op](to, body, options);
    const fields = "text" in result ? { text: result.text, duplicate: result.duplicate } : result;
    print({ n: command.n, ok: true, ...fields });
  } catch (error) {
    print({ n: command.n, ok: false, error: (error as Error).message, code: (error as FlotillaError).code });
    throw error;
  }
}

function stepsOf(job: Job, { steps }: Settings): Step[] {
  if (job.headers["content-type"] === "application/json") steps ??= job.json<Settings | null>()?.steps;
  return steps?.[Math.min(job.attempt, steps.length) - 1] ?? [];
}

async function handle(job: Job, client: Client, settings: Settings): Promise<unknown> {
  const { id, attempt, attemptsLeft = null, key = null, headers, body } = job;
  print({
    event: "started",
    id,
    attempt,
    attempts_left: attemptsLeft,
    key,
    headers,
    hex: body.toString("hex"),
  });
  for (const step of stepsOf(job, settings)) {
    switch (step.do) {
      case "sleep":
        await sleep(ms(step.seconds));
        break;
      case "await_cancel":
        if (!job.signal.aborted) await once(job.signal, "abort");
        print({ event: "cancelled", id });
        break;
      case "hang":
        for (;;) await sleep(1000); // The timer keeps the process alive, as a hung connection would.
      case "await_file":
        while (!existsSync(step.path)) await sleep(20);
        break;
      case "crash":
        process.kill(process.pid, "SIGKILL");
        break;
      case "raise":
        throw new Error(step.text.repeat(step.repeat ?? 1));
      case "reject":
        throw new Reject(step.text);
      case "retry":
        throw new Retry({ afterMs: step.after * 1000 });
      case "call":
        await perform(step.by_client ? client : job, step, job).catch((error: unknown) => {
          if (!step.may_fail) throw error;
        });
        break;
      case "return":
        print({ event: "finished", id });
        return bodyOf(step);
    }
  }
  print({ event: "finished", id });
}

async function call({ deadline }: Settings): Promise<void> {
  const client = new Client({ deadlineMs: ms(deadline) });
  for await (const line of createInterface(process.stdin)) {
    perform(client, JSON.parse(line) as Command).catch(() => {});
  }
  await client.close();
}

async function work(settings: Settings): Promise<void> {
  const { queue, vhost, concurrency, timeout, lease, grace } = settings;
  try {
    const client = new Client({ vhost });
    const options = { concurrency, timeoutMs: ms(timeout), leaseMs: ms(lease) };
    client.worker(queue, options, (job) => handle(job, client, settings));
    await client.run({ graceMs: ms(grace) });
  } catch (error) {
    print({ event: "failed", error: (error as Error).message });
    process.exitCode = 1;
  }
}

const [mode, settings = "{}"] = process.argv.slice(2);
await (mode === "call" ? call : work)(JSON.parse(settings) as Settings);
