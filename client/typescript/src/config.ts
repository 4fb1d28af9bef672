import { readFileSync } from "node:fs";
import { FlotillaError, messageOf } from "./errors.js";
import { withTimeout } from "./time.js";

/** The part of `console` and of most logging libraries that the client uses. */
export interface Logger {
  warn(message: string): void;
}

export interface ClientOptions {
  /** The URLs of some nodes. The client learns the others. Default: `FLOTILLA_HTTP`, or that of `flotilla dev`. */
  urls?: string | readonly string[] | undefined;
  /** The virtual host of the queues. */
  vhost?: string | undefined;
  /** Default: `FLOTILLA_USER`. */
  user?: string | undefined;
  password?: string | undefined;
  /** Default: `FLOTILLA_PASSWORD_FILE`. Like the other files, it may be replaced while the client runs. */
  passwordFile?: string | undefined;
  /** An access token, or a function that returns one. The function runs again after a node has rejected its token. */
  token?: string | (() => string | Promise<string>) | undefined;
  /** Default: `FLOTILLA_TOKEN_FILE`. */
  tokenFile?: string | undefined;
  /** The authorities of the nodes' certificates. Default: `FLOTILLA_CA_FILE`, or those that Node trusts. */
  caFile?: string | undefined;
  /** The client's certificate. Default: `FLOTILLA_CERT_FILE`. */
  certFile?: string | undefined;
  /** The key of that certificate. Default: `FLOTILLA_KEY_FILE`. */
  keyFile?: string | undefined;
  /** How long an operation is retried. Default: 30 seconds. The limit is five minutes. */
  deadlineMs?: number | undefined;
  /** Receives the failures that no caller sees, such as those of jobs. Default: `console`. */
  logger?: Logger | undefined;
  /** The variables that supply the defaults. Default: `process.env`. */
  env?: Readonly<Record<string, string | undefined>> | undefined;
}

const DEV_URL = "http://127.0.0.1:9392";
const TOKEN_TIMEOUT_MS = 15_000;

const invalid = (message: string) => new FlotillaError("invalid_configuration", message);

/** Returns the configured URLs, each without a final slash. */
export function configuredUrls({ urls, env = process.env }: ClientOptions): string[] {
  const first = env.FLOTILLA_HTTP || DEV_URL;
  const nodes = env.FLOTILLA_HTTP_NODES?.split(",");
  // The list is stale if FLOTILLA_HTTP has been pointed at another cluster.
  const given = urls ?? (nodes?.includes(first) ? nodes : first);
  const list = (typeof given === "string" ? given.split(",") : given)
    .map((url) => url.trim())
    .filter(Boolean);
  if (list.length === 0) throw invalid("the list of URLs is empty; name at least one node");
  return list.map((url) => {
    if (url.includes("@"))
      throw invalid("a URL must not contain a login; set the user and the password instead");
    if (!/^https?:\/\//.test(url) || !URL.canParse(url)) throw invalid(`${url} is not a URL like ${DEV_URL}`);
    return url.replace(/\/+$/, "");
  });
}

/** The login and the TLS files. Each request reads these small files, so a rotation applies immediately. */
export class Credentials {
  readonly #files = new Map<string, string>();
  readonly #options: ClientOptions;
  #token: string | undefined;
  #tokenCall: Promise<string> | undefined;

  constructor(options: ClientOptions) {
    const { env = process.env } = options;
    // A login in the options must not lose against another kind of login in the environment.
    const hasLogin = options.password ?? options.passwordFile ?? options.token ?? options.tokenFile;
    this.#options = {
      ...options,
      user: options.user ?? env.FLOTILLA_USER,
      passwordFile: hasLogin ? options.passwordFile : env.FLOTILLA_PASSWORD_FILE,
      tokenFile: hasLogin ? options.tokenFile : env.FLOTILLA_TOKEN_FILE,
      caFile: options.caFile ?? env.FLOTILLA_CA_FILE,
      certFile: options.certFile ?? env.FLOTILLA_CERT_FILE,
      keyFile: options.keyFile ?? env.FLOTILLA_KEY_FILE,
    };
    const { user, password, passwordFile, token, tokenFile, caFile, certFile, keyFile } = this.#options;
    if (!token && !tokenFile && !user !== !(password || passwordFile)) {
      throw invalid("a login needs a user and a password; set FLOTILLA_USER and FLOTILLA_PASSWORD_FILE");
    }
    for (const path of [passwordFile, tokenFile, caFile, certFile, keyFile]) this.#read(path);
  }

  /** Returns the value of the header Authorization, if there is a login. */
  async authorization(): Promise<string | undefined> {
    const { user, password, passwordFile, token, tokenFile } = this.#options;
    const bearer =
      typeof token === "function" ? await this.#callToken(token) : (token ?? this.#read(tokenFile)?.trim());
    if (bearer !== undefined) return `Bearer ${bearer}`;
    const secret = password ?? this.#read(passwordFile)?.replace(/\r?\n$/, "");
    return user ? `Basic ${Buffer.from(`${user}:${secret}`).toString("base64")}` : undefined;
  }

  tls(): Record<"ca" | "cert" | "key", string | undefined> {
    const { caFile, certFile, keyFile } = this.#options;
    return { ca: this.#read(caFile), cert: this.#read(certFile), key: this.#read(keyFile || certFile) };
  }

  /** Discards the function's token if it is the one in this header, and not a newer one. */
  rejected(authorization: string | undefined): void {
    if (authorization === `Bearer ${this.#token}`) this.#token = undefined;
  }

  /** Concurrent requests share one call. */
  async #callToken(source: () => string | Promise<string>): Promise<string> {
    if (this.#token !== undefined) return this.#token;
    const reason = () => new FlotillaError("unreachable", "the token function has not returned");
    this.#tokenCall ??= withTimeout({ timeoutMs: TOKEN_TIMEOUT_MS, reason }, async () => source())
      .then((token) => (this.#token = token))
      .finally(() => (this.#tokenCall = undefined));
    return this.#tokenCall;
  }

  #read(path: string | undefined): string | undefined {
    if (!path) return undefined;
    // A file can be missing or empty while it is being replaced. Its previous content then applies.
    try {
      this.#files.set(path, readFileSync(path, "utf8") || (this.#files.get(path) ?? ""));
    } catch (error) {
      if (!this.#files.has(path)) throw invalid(`cannot read ${path}: ${messageOf(error)}`);
    }
    return this.#files.get(path);
  }
}
