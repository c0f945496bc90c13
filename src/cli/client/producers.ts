import { TEMPORARY_PRODUCER_PREFIX } from "../../base/temporary-producers.ts";
import { randomId } from "../../client-core/random.ts";
import type { ServerConnection } from "../server-connection.ts";
import type { OpenedProducer } from "./pipelined-writer.ts";

/**
 * An ID for one attempt to open a producer. Each attempt needs its own, because an abandoned one that arrives late would
 * fence its successor.
 * @param isTemporary the server may give the ID to a later command, which fences this one
 */
export function newProducerId(isTemporary: boolean): string {
  return `${isTemporary ? TEMPORARY_PRODUCER_PREFIX : "proglog-cli-"}${randomId()}`;
}

export async function openProducer(
  { log }: ServerConnection,
  topic: string,
  id: string,
  options: { readonly timeoutMs?: number } = {},
): Promise<OpenedProducer> {
  const opened = await log.openProducer({ topic, producerId: id }, options);
  return {
    id: opened.producerId || id,
    epoch: Number(opened.epoch),
    inFlightMax: opened.maxInFlight,
  };
}
