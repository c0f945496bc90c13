import { BACKLOG_ROWS } from "./backlog-rows.ts";
import { EXPIRY_ROWS } from "./expiry-rows.ts";
import { KAFKA_ROWS } from "./kafka-rows.ts";
import { KAFKA_TRANSACTION_ROWS } from "./kafka-transaction-rows.ts";
import { PAGE_ROWS } from "./page-rows.ts";
import { PREFIX_ROWS } from "./prefix-rows.ts";
import type { Row } from "./row.ts";
import { RPC_ROWS } from "./rpc-rows.ts";
import { STREAM_ROWS } from "./stream-rows.ts";
import { WHOLE_APPEND_ROWS } from "./whole-append-rows.ts";
import { WHOLE_KEY_ROWS } from "./whole-key-rows.ts";
import { WHOLE_READ_ROWS } from "./whole-read-rows.ts";

export const ROWS: readonly Row[] = [
  ...RPC_ROWS,
  ...PREFIX_ROWS,
  ...EXPIRY_ROWS,
  ...WHOLE_KEY_ROWS,
  ...WHOLE_READ_ROWS,
  ...WHOLE_APPEND_ROWS,
  ...STREAM_ROWS,
  ...PAGE_ROWS,
  ...KAFKA_ROWS,
  ...KAFKA_TRANSACTION_ROWS,
  ...BACKLOG_ROWS,
];

/** `ONLY=Receive` selects the rows whose name matches that regular expression. */
export const SELECTED_ROWS = ROWS.filter(({ name }) =>
  RegExp(process.env["ONLY"] ?? "").test(name),
);
