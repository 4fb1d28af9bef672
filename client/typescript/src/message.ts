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
    this.body =
      record.value === undefined ? fromBase64(record.value_base64 ?? "") : Buffer.from(record.value);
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
