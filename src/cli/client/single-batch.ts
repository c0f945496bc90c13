import { WEB_RANDOM } from "../../client-core/random.ts";
import type { EncodedBatch } from "../../client-core/records.ts";
import { SystemClock } from "../../platform/runtime.ts";
import type { ServerConnection } from "../server-connection.ts";
import { PipelinedWriter, RETRY_MS, WriteError } from "./pipelined-writer.ts";
import { newProducerId, openProducer } from "./producers.ts";

/** Appends one batch exactly once. @throws the error of the last call */
export async function appendBatch(
  server: ServerConnection,
  { name, topicId }: { readonly name: string; readonly topicId: number },
  batch: EncodedBatch,
): Promise<void> {
  const open = async () => ({
    topicId,
    producer: await openProducer(server, name, newProducerId(true)),
  });
  const writer = new PipelinedWriter({
    ...server.toWrite(name),
    topic: name,
    topicId,
    open,
    keepsBatches: true,
    clock: new SystemClock(),
    random: WEB_RANDOM,
    answerMs: server.callOptions.timeoutMs,
    retryMs: RETRY_MS,
    signal: server.callOptions.signal,
  });
  try {
    await writer.send(batch);
    await writer.finish();
  } catch (thrown) {
    throw thrown instanceof WriteError ? thrown.cause : thrown;
  }
}
