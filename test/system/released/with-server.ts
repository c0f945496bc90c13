import assert from "node:assert/strict";
import type { Transport } from "@connectrpc/connect";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { resolveSettings } from "../../../src/server/load-settings.ts";
import { Server } from "../../../src/server/server.ts";
import { openTransport } from "./read-back.ts";

/** Today's server, and the way to it. */
export interface Opened {
  readonly address: string;
  readonly transport: Transport;
}

/**
 * Runs today's server on a data directory.
 * @param retentionInterval after which records are removed and compacted; default: not while they are compared
 */
export async function withServer<T>(
  data: string,
  use: (opened: Opened) => Promise<T>,
  retentionInterval = "1d",
): Promise<T> {
  const { settings } = resolveSettings({
    flags: {
      ...{ "data-dir": data, listen: "127.0.0.1:0" },
      "retention-interval": retentionInterval,
    },
    env: {},
  });
  const fail = (error: unknown) => assert.fail(String(error));
  const server = await Server.open(settings, SILENT_LOGGER, new AbortController().signal, fail);
  try {
    const { address } = server;
    return await use({ address, transport: await openTransport(address, data) });
  } finally {
    await server.stop();
  }
}
