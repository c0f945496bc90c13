// Generated from src/sdk/outbox.ts by "npm run generate -- code". Do not edit.
/**
 * An outbox for pages that work offline. It stores records in the browser (IndexedDB) until the server has acknowledged
 * them, so they survive a reload. See docs/guides/browsers.md for examples.
 */
import type { Outbox, OutboxOptions } from "./outbox/types.js";
import type { Log } from "./types.js";
export type { Outbox, OutboxOptions, OutboxReadOptions, OutboxRecord } from "./outbox/types.js";
/**
 * Opens an outbox and starts sending its records through `log`.
 *
 * @throws {Error} if the browser does not allow this page to store data, or a newer version of the page has upgraded
 *   the outbox
 */
export declare function openOutbox(log: Log, options?: OutboxOptions): Promise<Outbox>;
