// Generated from src/api/outbox.ts by "npm run generate". Do not edit.
import type { Outbox, OutboxOptions } from "./outbox-types.js";
import type { Log } from "./types.js";
export type { Outbox, OutboxOptions, OutboxReadOptions, OutboxRecord } from "./outbox-types.js";
/**
 * Opens an outbox that sends to `log`.
 *
 * @throws Error when the browser keeps no data for this page, or a newer version of the page has changed the outbox
 */
export declare function openOutbox(log: Log, options?: OutboxOptions): Promise<Outbox>;
