export { Client, type RunOptions } from "./client.js";
export type { ClientOptions, Logger } from "./config.js";
export { FlotillaError, Reject, Retry } from "./errors.js";
export type { Job } from "./job.js";
export type { Message, Reply, SendResult } from "./message.js";
export type { PublishOptions, RequestOptions, Sender, SendOptions } from "./sender.js";
export type { Handler, WorkerOptions } from "./worker.js";
