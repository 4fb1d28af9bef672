/**
 * Gives each message an id that names no other message.
 *
 * All queues of a topic see the same job.id, and producers can give different messages the same one. An id that
 * contains job.id is therefore replaced by a digest of the job, the destination and that id. Python's
 * _identity.py computes the same digest, which must never change: a job's attempts can span an upgrade.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { createHash, randomUUID } from "node:crypto";
import { FlotillaError } from "./errors.js";
import { headerBytes, memberBytes, type NewRecord, type StoredRecord, utf8 } from "./message.js";

const ID_BYTES_MAX = 255;
/** A node drops the repetition of such an id, whatever its content. */
const JOB_PREFIX = "flotilla-job:";
/** A node relies on such a UUID to be used by one call only. */
const RANDOM_PREFIX = "f107111a";
export const TRACE_HEADERS = ["traceparent", "tracestate", "b3"];

export interface Destination {
  kind: "queue" | "topic";
  name: string;
  /** Distinguishes the clients of a handler that sends to several clusters or virtual hosts. */
  cluster: readonly string[];
}

/** A handler's promises, timers and callbacks inherit it. */
const current = new AsyncLocalStorage<Attempt>();

/** One attempt of a job, and the ids that it has used. */
export class Attempt {
  /** The same in all attempts of the job, and different for any other job. */
  readonly scope: Buffer;
  #hasEnded = false;
  readonly #claims = new Map<string, { content: Buffer; calls: number }>();

  constructor(
    vhost: string,
    queue: string,
    readonly jobId: string,
    record: StoredRecord,
  ) {
    // Several services can share a dead-letter queue. An edit repairs a job, and does not make a new one.
    const death = new URLSearchParams(headerBytes(record, "flotilla-first-death")?.toString());
    const key = headerBytes(record, "flotilla-was-key") ?? memberBytes(record, "key") ?? "";
    const body = headerBytes(record, "flotilla-was-body") ?? memberBytes(record, "value") ?? "";
    this.scope = digest(vhost, queue, death.get("queue") ?? queue, jobId, key, body);
  }

  /** Returns the attempt for which a call with this id is made, if any. */
  static ofCaller(wanted: string): Attempt | undefined {
    const attempt = current.getStore();
    // A timer or a loop can outlive its job, and go on to other work.
    return attempt && (!attempt.#hasEnded || wanted.includes(attempt.jobId)) ? attempt : undefined;
  }

  within<T>(work: () => T): T {
    return current.run(this, work);
  }

  async run(handler: () => unknown): Promise<unknown> {
    try {
      return await this.within(handler);
    } finally {
      this.#hasEnded = true;
    }
  }

  /** Throws if the id names another message. Returns a function that frees the id again. */
  claim(destination: Destination, wanted: string, record: NewRecord): () => void {
    const name = JSON.stringify([destination, wanted]);
    // No node compares the messages of a job, so their headers count here. A tracer changes its own.
    const headers = Object.entries(wanted.includes(this.jobId) ? record.headers : {})
      .filter(([header, value]) => value !== undefined && !TRACE_HEADERS.includes(header))
      .sort();
    const content = digest(JSON.stringify({ ...record, headers }));
    const claim = this.#claims.getOrInsert(name, { content, calls: 0 });
    if (!claim.content.equals(content)) {
      const what = `this job has already sent a different message with the id ${JSON.stringify(wanted)}`;
      const advice = "give each its own, such as `${job.id}/1` and `${job.id}/2`";
      throw new FlotillaError("id_reused", `${destination.kind} ${destination.name}: ${what}; ${advice}`, {
        status: 422,
      });
    }
    claim.calls++;
    return () => {
      if (--claim.calls === 0) this.#claims.delete(name);
    };
  }
}

/** Returns a UUID of version 8. */
export function randomId(): string {
  const random = randomUUID();
  return `${RANDOM_PREFIX}${random.slice(8, 14)}8${random.slice(15)}`;
}

/** Returns an id that can be an HTTP header. Any id must work, because a job's id is another sender's. */
export function messageId(wanted: string, { kind, name }: Destination, attempt: Attempt | undefined): string {
  if (wanted === "") throw new RangeError("the id of a message must not be empty");
  const bytes = utf8("id", wanted);
  if (attempt && wanted.includes(attempt.jobId))
    return JOB_PREFIX + digest(attempt.scope, kind, name, bytes).toString("hex", 0, 16);
  const fits = bytes.length <= ID_BYTES_MAX && wanted === wanted.trim() && !/(?! )[\p{C}\p{Z}]/u.test(wanted);
  return fits && !wanted.startsWith(JOB_PREFIX) ? wanted : createHash("sha256").update(bytes).digest("hex");
}

/** Hashes each part with its length, so that no two lists have the same input. */
function digest(...parts: (string | Buffer)[]): Buffer {
  const hash = createHash("sha256");
  const length = Buffer.alloc(4);
  for (const part of parts) {
    length.writeUInt32BE(Buffer.byteLength(part));
    hash.update(length).update(part);
  }
  return hash.digest();
}
