import assert from "node:assert/strict";
import { test } from "node:test";
import { looksLikeJson, messagesOfJson, messagesOfLines } from "../../src/streams/requests.ts";
import type { StreamState } from "../../src/streams/state.ts";
import {
  decodeState,
  encodeState,
  evictionOf,
  withProducer,
  withUnfinished,
} from "../../src/streams/state.ts";
import { EventText } from "../../src/streams/text.ts";
import fc from "../support/fast-check.ts";
import { text } from "../support/in-process/api.ts";

const MAX = 1_000;
const decode = (bytes: Uint8Array) => new TextDecoder().decode(bytes);

test("an array in JSON is taken apart as JSON.parse sees it, however it is written", () => {
  fc.assert(
    fc.property(fc.array(fc.jsonValue()), fc.constantFrom("", " ", "\n\t"), (values, space) => {
      const written = values.map((value) => JSON.stringify(value, undefined, space));
      const body = text(`${space}[${written.join(`${space},${space}`)}${space}]${space}`);
      assert.deepEqual(messagesOfJson(body, MAX).slice().map(decode), written);
    }),
  );
});

test("what is no array is one message, and what is no JSON is refused", () => {
  assert.deepEqual(messagesOfJson(text(' "a,b" '), MAX).slice().map(decode), ['"a,b"']);
  assert.throws(() => messagesOfJson(text("[1,]"), MAX), { reason: "MESSAGE_INVALID" });
  assert.throws(() => messagesOfJson(Uint8Array.of(0x22, 0xff, 0x22), MAX), {
    reason: "MESSAGE_INVALID",
  });
  assert.throws(() => messagesOfLines(text("1\n\n{"), MAX), /line 3 is not valid JSON/);
  assert.deepEqual([looksLikeJson(text(" [1]")), looksLikeJson(text("17"))], [true, false]);
});

test("a byte order mark of an editor is no part of the messages", () => {
  assert.deepEqual(messagesOfJson(text("\ufeff[1, 2]"), MAX).slice().map(decode), ["1", "2"]);
  assert.deepEqual(messagesOfJson(text("\ufeff{}"), MAX).slice(), [text("{}")]);
  assert.deepEqual(messagesOfLines(text("\ufeff{}\r\n2\r\n"), MAX).slice(), [
    text("{}"),
    text("2"),
  ]);
});

test("more messages than a request may have are refused before they are taken apart", () => {
  assert.equal(messagesOfJson(text("[1,2,[3,4],5]"), 4).length, 4);
  assert.equal(messagesOfLines(text("1\n2\n\n"), 2).length, 2);
  const refusal = { reason: "BATCH_TOO_LARGE", message: /more than 3 records at once/ };
  assert.throws(() => messagesOfJson(text("[1,2,[3,4],5]"), 3), refusal);
  assert.throws(() => messagesOfLines(text("1\n2\n3\n4"), 3), refusal);
});

test("a state says where its stream begins and ends, by its own offset where it must", () => {
  const made = { type: "a/b", start: 0 };
  const read = (bytes: Uint8Array, offset: number) => {
    const { start, tail } = decodeState(bytes, offset) ?? assert.fail();
    return [start, tail];
  };
  // Two records of data, the mark of the end, and the state at 13.
  assert.deepEqual(read(encodeState(made, { made: 3, endsHere: true }), 13), [10, 12]);
  assert.deepEqual(read(encodeState(made, { made: 2 }), 12), [10, undefined]);
  assert.deepEqual(read(encodeState({ ...made, start: 4, tail: 9 }), 20), [4, 9]);
  assert.equal(decodeState(text("no state"), 0), undefined);
  assert.equal(decodeState(text("null"), 0), undefined);
});

test("what somebody else has written in the place of a state is none", () => {
  const { type, ...good } = { type: "a/b", start: 4, tail: 9, producers: [["p", 1, 2]] };
  const read = (more: object) => decodeState(text(JSON.stringify({ type, ...good, ...more })), 20);
  assert.equal(read({})?.tail, undefined);
  assert.equal(read({ closed: true })?.tail, 9);
  const wrong = [
    ...[{ tail: 2 ** 53 - 1 }, { tail: 21 }, { start: -5 }, { start: 0.5 }, { made: 21 }],
    ...[{ type: "a\r\nx-evil: 1" }, { type: "☃" }, { type: 5 }, { expires: "\n" }, { expires: 5 }],
    ...[{ producers: 5 }, { producers: [null] }, { closedBy: 5 }, { ttl: "x" }, { seq: 5 }],
    ...[{ unfinished: 5 }, { unfinished: [["p", 1, 2]] }],
  ];
  assert.deepEqual(
    wrong.filter((one) => read(one) !== undefined),
    [],
  );
  for (const none of ["null", "5", "[]"]) assert.equal(decodeState(text(none), 20), undefined);
});

test("a state keeps the producers that appended last, and evicts the oldest into a record", () => {
  let state: StreamState = { type: "a/b", start: 0 };
  const evicted: string[] = [];
  for (const id of [...Array(64).keys(), 0, 64, 65]) {
    const next = withProducer(state, { id: `${id}`, epoch: 1, seq: 2 });
    const value = evictionOf({ topic: "t", key: "s" }, next)?.value;
    if (value !== undefined) evicted.push(decode(value));
    state = decodeState(encodeState(next), 0) ?? assert.fail();
  }
  assert.deepEqual(evicted, ['["1",1,2,"s"]', '["2",1,2,"s"]']);
  assert.deepEqual([state.producers?.length, state.keepsAll], [64, true]);
});

test("the text of events does not depend on where it is cut, or on reconnects", () => {
  const piece = fc.constantFrom("a", "é", "€", "😀", "\ufeff", "\r\n", "\n", "\r");
  const cuts = fc.array(fc.tuple(fc.integer({ min: 1, max: 4 }), fc.boolean()), { size: "large" });
  const lines = (whole: string) => whole.replaceAll(/\r\n?/g, "\n");
  fc.assert(
    fc.property(fc.array(piece), cuts, (pieces, steps) => {
      const bytes = text(pieces.join(""));
      let [events, at, read] = [new EventText(), 0, ""];
      for (const [length, reconnects] of steps) {
        if (reconnects) events = new EventText(bytes.subarray(0, at).subarray(-3));
        read += lines(events.decode(bytes.subarray(at, at + length), false));
        at += length;
      }
      read += lines(events.decode(bytes.subarray(at), true));
      assert.equal(read, lines(pieces.join("")));
    }),
  );
});

test("a state refuses one unfinished append too many, and forgets none", () => {
  const append = (id: number) => ({ id: `${id}`, epoch: 1, seq: 0, count: 5 });
  let state: StreamState = { type: "a/b", start: 0 };
  for (let id = 0; id < 64; id += 1) state = withUnfinished(state, append(id));
  assert.throws(() => withUnfinished(state, append(64)), { reason: "BATCH_TOO_LARGE" });
  assert.equal(withUnfinished(state, append(0)).unfinished?.length, 64);
  assert.equal(withUnfinished(withProducer(state, append(0)), append(64)).unfinished?.length, 64);
});
