/** One exchange of JSON with one node. It uses node:http because `fetch` takes no certificates. */
import * as http from "node:http";
import * as https from "node:https";
import { text } from "node:stream/consumers";
import type { Credentials } from "./config.js";
import { FlotillaError, messageOf } from "./errors.js";

/** An error of the HTTP API (RFC 9457). */
export interface Problem {
  status: number;
  code: string;
  detail: string;
}

export interface Call {
  /** The path with its query. */
  path: string;
  /** The JSON text of a POST request. Without it, the request is a GET. */
  body?: string;
  idempotencyKey?: string;
  /** How long the node may wait on purpose, in a long poll. */
  waitMs?: number;
}

/** Closes idle connections before a node or a proxy does, which could cross a new request. */
const AGENT_OPTIONS = { keepAlive: true, timeout: 4000 };
const TLS_ERROR_CODE = /CERT|^ERR_(SSL|OSSL|TLS)_|^UNABLE_TO_|^EPROTO$/;

export function errorOf({ code, detail, status }: Problem): FlotillaError {
  return new FlotillaError(code, detail, { status });
}

export class Http {
  readonly #plain = new http.Agent(AGENT_OPTIONS);
  readonly #secure = new https.Agent(AGENT_OPTIONS);

  constructor(private readonly credentials: Credentials) {}

  /** Returns the body of a successful response. Throws a FlotillaError, or the signal's reason. */
  async exchange<T>(url: string, call: Call, signal: AbortSignal): Promise<T> {
    const headers = await this.#headers(call);
    try {
      const response = await this.#send(url + call.path, headers, call.body, signal);
      if (response.statusCode === 401) this.credentials.rejected(headers.authorization);
      return parse(url, response.statusCode ?? 0, await text(response)) as T;
    } catch (cause) {
      signal.throwIfAborted();
      if (cause instanceof FlotillaError) throw cause;
      const code = TLS_ERROR_CODE.test((cause as NodeJS.ErrnoException).code ?? "") ? "tls" : "unreachable";
      throw new FlotillaError(code, `${url}: ${messageOf(cause)}`, { cause });
    }
  }

  close(): void {
    this.#plain.destroy();
    this.#secure.destroy();
  }

  async #headers({ body, idempotencyKey }: Call): Promise<Record<string, string>> {
    const headers: Record<string, string> = {};
    const authorization = await this.credentials.authorization();
    if (authorization !== undefined) headers.authorization = authorization;
    if (body !== undefined) headers["content-type"] = "application/json";
    // Node writes each character of a header as one byte.
    if (idempotencyKey) headers["idempotency-key"] = Buffer.from(idempotencyKey).toString("latin1");
    for (const [name, value] of Object.entries(headers)) http.validateHeaderValue(name, value);
    return headers;
  }

  #send(url: string, headers: Record<string, string>, body: string | undefined, signal: AbortSignal) {
    const options = { method: body === undefined ? "GET" : "POST", headers, signal };
    return new Promise<http.IncomingMessage>((resolve, reject) => {
      const request = url.startsWith("https:")
        ? https.request(url, { ...options, ...this.credentials.tls(), agent: this.#secure })
        : http.request(url, { ...options, agent: this.#plain });
      request.on("response", resolve).on("error", reject);
      request.end(body === undefined ? undefined : Buffer.from(body));
    });
  }
}

function parse(url: string, status: number, body: string): unknown {
  if (status === 204) return undefined;
  let json: Partial<Problem> | null = null;
  try {
    json = JSON.parse(body) as Partial<Problem> | null;
  } catch {
    // A proxy has responded, or the URL is not that of the HTTP API.
  }
  if (json && status < 300) return json;
  const detail = json?.detail ?? `${url} responded with status ${status}, but not as a node of Flotilla does`;
  throw errorOf({ status, code: json?.code ?? "invalid_response", detail });
}
