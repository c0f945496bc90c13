import { poisoningPool } from "../base/buffer-pool.ts";
import { assert } from "../base/errors.ts";
import { crc32 } from "../platform/crc32.ts";
import type { RaftEnvelope } from "../raft/state-machine.ts";

const requests = poisoningPool();

/** Copies a message that is being sent, and checks that its payloads still have the CRCs that the sender knows. */
export function copyEnvelope({ sources, ...envelope }: RaftEnvelope): RaftEnvelope {
  const payloads = envelope.payloads?.map((payload, at) => {
    const crc = sources?.[at]?.crc;
    assert(crc === undefined || crc === crc32(payload), "A payload changed before it was sent");
    return new Uint8Array(payload);
  });
  return { ...envelope, message: envelope.message.slice(), ...(payloads && { payloads }) };
}

/** Delivers a message as a peer's stream does: its payloads share a buffer, which is poisoned unless it is held. */
export function deliverEnvelope(sent: RaftEnvelope, receive: (got: RaftEnvelope) => void): void {
  const buffer = requests.take(sent.payloads?.reduce((sum, { length }) => sum + length, 0) ?? 0);
  if (buffer === undefined || sent.payloads === undefined) {
    receive(copyEnvelope(sent));
    return;
  }
  let end = 0;
  const payloads = sent.payloads.map((payload) => {
    buffer.bytes.set(payload, end);
    end += payload.length;
    return buffer.bytes.subarray(end - payload.length, end);
  });
  const sources = payloads.map((payload) => ({ crc: crc32(payload), buffer }));
  receive({ ...sent, message: sent.message.slice(), payloads, sources });
  buffer.release();
}
