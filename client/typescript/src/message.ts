/** Converts messages to and from the HTTP API's records, where bytes are text in NAME or base64 in NAME_base64. */
import { types } from "node:util";
import { kindOf } from "./arguments.js";

type Bytes<Name extends string> = { [Member in Name | `${Name}_base64`]?: string };

export type NewRecord = Bytes<"key" | "value"> & { headers: Record<string, string | undefined> };

export type StoredRecord = Bytes<"key" | "value"> & {
  offset: number;
  timestamp_ms: number;
  headers: Bytes<"name" | "value">[];
};

/** A node's response to a new message. */
export type Stored = { duplicate: boolean; partition?: number; offset?: number };

/** The API accepts no NUL and no lone surrogate in text. */
const UNSENDABLE = /[\0\p{Surrogate}]/gu;

/** A received message. */
export class Message {
  readonly body: Buffer;
  readonly key: string | undefined;
  /** If a name is repeated, this has its first value. */
  readonly headers: Readonly<Record<string, string | undefined>>;

  /** @internal */
  constructor(record: StoredRecord) {
    this.body = memberBytes(record, "value") ?? Buffer.alloc(0);
    this.key = textOf(record, "key");
    this.headers = Object.fromEntries(
      record.headers.map((header) => [textOf(header, "name") ?? "", textOf(header, "value") ?? ""]).reverse(),
    );
  }

  /** The body, decoded as UTF-8. */
  get text(): string {
    return this.body.toString();
  }

  /** Parses the body as JSON. The result is not checked against `T`. */
  json<T = unknown>(): T {
    return JSON.parse(this.text) as T;
  }
}

/** The reply to a request. */
export class Reply extends Message {
  /** True if the queue had a request with this id already, so that this is the reply to that one. */
  readonly duplicate: boolean;

  /** @internal */
  constructor(record: StoredRecord, duplicate: boolean) {
    super(record);
    this.duplicate = duplicate;
  }
}

/** The outcome of `send` or `publish`. */
export class SendResult {
  /** The message's id, which a worker sees as `job.id`. */
  readonly id: string;
  /** True if the cluster had a message with this id already, and has stored no second one. */
  readonly duplicate: boolean;
  /** With `offset`, the record's position in a topic. A queue reports none. */
  readonly partition: number | undefined;
  readonly offset: number | undefined;

  /** @internal */
  constructor(id: string, { duplicate, partition, offset }: Stored) {
    this.id = id;
    this.duplicate = duplicate;
    this.partition = partition;
    this.offset = offset;
  }
}

/** Returns a header's first value, or `undefined` if the record lacks the header. */
export function headerBytes(record: StoredRecord, name: string): Buffer | undefined {
  const header = record.headers.find((header) => header.name === name);
  return header && (memberBytes(header, "value") ?? Buffer.alloc(0));
}

export function memberBytes<Name extends string>(object: Bytes<Name>, name: Name): Buffer | undefined {
  const base64 = object[`${name}_base64`];
  const text = object[name];
  return base64 !== undefined ? fromBase64(base64) : text === undefined ? undefined : Buffer.from(text);
}

/** Encodes strings and bytes as they are, `undefined` as an empty body, and everything else as JSON. */
export function encode(body: unknown, key: string | Uint8Array | undefined, headers: NewRecord["headers"]) {
  const record: NewRecord = { headers, ...(key === undefined ? {} : bytesAs("key", key)) };
  if (body === undefined) return { ...record, value: "" };
  if (types.isAnyArrayBuffer(body)) body = new Uint8Array(body);
  if (typeof body === "string" || ArrayBuffer.isView(body)) return { ...record, ...bytesAs("value", body) };
  const value: string | undefined = JSON.stringify(body, rejectLossy);
  if (value === undefined) throw new TypeError(`a ${typeof body} cannot be the body of a message`);
  const type = headers["content-type"] ?? "application/json";
  return { ...record, value, headers: { ...headers, "content-type": type } };
}

/** JSON.stringify would turn a Map, a Blob or a Promise into `{}`, and NaN into `null`. */
function rejectLossy(_name: string, value: unknown): unknown {
  const kind = typeof value === "number" && !Number.isFinite(value) ? String(value) : kindOf(value);
  if (/^(Object|Array|String|Number|Boolean|Null|Undefined|Function)$/.test(kind)) return value;
  throw new TypeError(`JSON cannot represent the ${kind} in a message's body; await or convert it first`);
}

/** Encodes text. Buffer.from alone would give all lone surrogates the same bytes. */
export function utf8(name: string, text: string): Buffer {
  if (/\p{Surrogate}/u.test(text)) throw new RangeError(`the ${name} of a message has a lone surrogate`);
  return Buffer.from(text);
}

/** Returns the start of any text, in a form that the API accepts. */
export function sendable(text: string, maxLength = Infinity): string {
  return text.slice(0, maxLength).replace(UNSENDABLE, "\uFFFD");
}

function bytesAs<Name extends string>(name: Name, data: string | ArrayBufferView): Bytes<Name> {
  if (typeof data === "string" && data.search(UNSENDABLE) < 0) return { [name]: data } as Bytes<Name>;
  const bytes =
    typeof data === "string" ? utf8(name, data) : Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  return { [`${name}_base64`]: bytes.toString("base64") } as Bytes<Name>;
}

function textOf<Name extends string>(object: Bytes<Name>, name: Name): string | undefined {
  const base64 = object[`${name}_base64`];
  return base64 === undefined ? object[name] : fromBase64(base64).toString();
}

function fromBase64(text: string): Buffer {
  return Buffer.from(text, "base64");
}
