// Transactions batch their requests. `transactions/partition-calls.test.ts` checks their bytes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CUT_CALLS } from "../../../src/cluster/cuts/messages.ts";
import { KAFKA_CALLS } from "../../../src/cluster/kafka/peer-messages.ts";
import {
  type CallTable,
  joinTag,
  PeerProtocol,
  splitTag,
} from "../../../src/cluster/peers/protocol.ts";
import { CUT_SAMPLES, hex, KAFKA_SAMPLES, RELEASED_BYTES } from "./samples.ts";

const BAD_REQUEST = { reason: "FIELD_INVALID", metadata: { field: "request" } };
const BAD_RESPONSE = {
  reason: "FIELD_INVALID",
  metadata: { field: "response", outcome: "unknown" },
};

function truncationsOf(text: string): Uint8Array[] {
  const bytes = Buffer.from(text, "hex");
  return Array.from(bytes, (_, length) => bytes.subarray(0, length));
}

for (const [name, calls, samples] of [
  ["cuts", CUT_CALLS, CUT_SAMPLES],
  ["kafka", KAFKA_CALLS, KAFKA_SAMPLES],
] as const) {
  const protocol = new PeerProtocol<CallTable>(calls);

  test(`${name}: every kind of call has the bytes of the released versions`, async () => {
    for (const [kind, [request, response]] of Object.entries(samples)) {
      const result = await protocol.call(kind, request, async (encoded) => {
        const sent = joinTag(encoded);
        const returned = await protocol.serve(splitTag(sent), (...received) => {
          assert.deepEqual(received, [kind, request]);
          return response as never;
        });
        assert.deepEqual([sent, returned].map(hex), RELEASED_BYTES[name][kind], kind);
        return returned;
      });
      assert.deepEqual(result, response);
    }
  });

  test(`${name}: an unknown tag and every truncated message give FIELD_INVALID`, async () => {
    const serve = (bytes: Uint8Array) => protocol.serve(splitTag(bytes), () => assert.fail());
    await assert.rejects(serve(Uint8Array.of(99)), BAD_REQUEST);
    for (const [kind, [request]] of Object.entries(samples)) {
      const [sent, returned] = RELEASED_BYTES[name][kind] ?? assert.fail(kind);
      for (const bytes of truncationsOf(sent)) await assert.rejects(serve(bytes), BAD_REQUEST);
      for (const bytes of truncationsOf(returned))
        await assert.rejects(
          protocol.call(kind, request, async () => bytes),
          BAD_RESPONSE,
        );
    }
  });
}

test("two calls cannot have the same tag", () => {
  assert.throws(() => new PeerProtocol({ one: CUT_CALLS.hold, two: CUT_CALLS.hold }), /same tag/);
});
