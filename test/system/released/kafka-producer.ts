import { KAFKA_CODES } from "../../../src/base/kafka-errors.ts";
import { batchOf, produce } from "../../kafka/support/batches.ts";
import { pick, print, type Session } from "./session.ts";

/** Sends a batch, and once more after the retriable error with which a partition meets an unknown producer. */
export async function send(
  session: Session,
  topic: string,
  producer: { readonly id: number; readonly epoch?: number; readonly sequence: number },
  ...values: string[]
): Promise<string> {
  const attempt = async () => produce(await session.kafka(), topic, batchOf(values, { producer }));
  const first = await attempt();
  const result = first.errorCode === KAFKA_CODES.NOT_LEADER_OR_FOLLOWER ? await attempt() : first;
  return print(pick(result, "errorCode", "baseOffset"));
}
