import assert from "node:assert/strict";
import { test } from "node:test";
import { type FrameListener, FrameReader } from "../../../src/http/http2/frame-reader.ts";
import fc from "../../support/fast-check.ts";
import * as h2 from "../../system/fuzz/support/http2-bytes.ts";
import { cuts, split } from "../../system/fuzz/support/mutations.ts";
import { runs } from "../../system/fuzz/support/runs.ts";

const PADDED = 8;

/** Writes down what a reader finds; pieces of a body as one. */
class Record implements FrameListener {
  readonly lines: string[] = [];
  #body: Buffer[] = [];

  onFrame(
    type: number,
    flags: number,
    id: number,
    bytes: Buffer,
    payload: number,
    end: number,
  ): void {
    this.lines.push(`${type} ${flags} ${id} ${bytes.toString("hex", payload, end)}`);
  }

  onData(flags: number, id: number, length: number, bodyBytes: number): void {
    this.lines.push(`DATA ${flags} ${id} ${length} ${bodyBytes}`);
  }

  onBody(bytes: Buffer, isLast: boolean): void {
    assert.ok(bytes.length > 0 || isLast);
    this.#body.push(bytes);
    if (!isLast) return;
    this.lines.push(`end ${Buffer.concat(this.#body).toString("hex")}`);
    this.#body = [];
  }
}

function read(pieces: readonly Uint8Array[]): readonly string[] {
  const record = new Record();
  const reader = new FrameReader(record);
  for (const piece of pieces) reader.read(Buffer.from(piece));
  assert.equal(reader.isWithinFrame, false);
  return record.lines;
}

const payload = fc.uint8Array({ maxLength: 100 });
const frame = fc.oneof(
  fc
    .tuple(fc.integer({ min: 1, max: 255 }), fc.nat(255), fc.nat(0x7fff_ffff), payload)
    .map(([type, flags, id, bytes]) => h2.frame(type, flags, id, Buffer.from(bytes))),
  fc.tuple(fc.nat(100), payload).map(([id, bytes]) => h2.frame(0, 1, id, Buffer.from(bytes))),
  fc.tuple(fc.nat(100), payload, fc.nat(50)).map(([id, bytes, padding]) => {
    const whole = Buffer.concat([Buffer.of(padding), bytes, Buffer.alloc(padding)]);
    return h2.frame(0, PADDED, id, whole);
  }),
);

test("frames are found wherever the network has cut them", () => {
  fc.assert(
    fc.property(fc.array(frame, { maxLength: 8 }), cuts, (frames, places) => {
      const bytes = Buffer.concat([h2.PREFACE, ...frames]);
      const whole = read([bytes]);
      assert.ok(whole.length >= frames.length);
      assert.deepEqual(read(split(bytes, places)), whole);
      assert.deepEqual(read(Array.from(bytes, (byte) => Uint8Array.of(byte))), whole);
    }),
    runs(300),
  );
});

for (const cut of [30, 40]) {
  test(`a frame that is too large is refused at its head (cut at byte ${cut})`, () => {
    const head = Buffer.from([0xff, 0xff, 0xff, 1, 4, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    const bytes = Buffer.concat([h2.PREFACE, head]);
    assert.throws(() => read([bytes.subarray(0, cut), bytes.subarray(cut)]), { code: 6 });
  });
}
