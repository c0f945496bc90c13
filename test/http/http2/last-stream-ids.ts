import type { Edit } from "../../support/edited-sources.ts";

/** Each connection of the client that servers use has only four stream IDs left. */
export const LAST_STREAM_IDS: Edit = [
  "src/http/http2/client-connection.ts",
  "#nextId = 1",
  `#nextId = ${2 ** 31 - 7}`,
];
