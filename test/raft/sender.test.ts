// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { poisoningPool } from "../../src/base/buffer-pool.ts";
import { viewOf, writeU64 } from "../../src/base/bytes.ts";
import { type CoreMessage, CoreMessageType } from "../../src/raft/core.ts";
import {
  CoreWriter,
  messageCommit,
  messageEntries,
  messageIndex,
  messageType,
} from "../../src/raft/core-messages.ts";
import { describePayload } from "../../src/raft/entries.ts";
import { EntryCache } from "../../src/raft/entry-cache.ts";
import { FlowControl } from "../../src/raft/flow-control.ts";
import { DEFAULT_RAFT_LIMITS } from "../../src/raft/raft-node.ts";
import { RaftSender, type SendingReplica } from "../../src/raft/sender.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { FakeDisk, FakeRaftJournal } from "../support/fake-raft-journal.ts";

const TO = 2;
const TERM = 4;
const HOLD_MS = 5;

function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** An append message with entries of that term, one each payload, from `index` on. */
function append(index: number, payloads: readonly string[], term = TERM): CoreMessage {
  const head = new Uint8Array(58);
  const view = viewOf(head);
  head[0] = 3;
  for (const [at, value] of [TO, 1, term, term, index - 1, 0, 0].entries()) {
    writeU64(view, 2 + 8 * at, value);
  }
  const entries = payloads.map((text, at) => {
    return { index: index + at, term, type: 0, data: describePayload(bytesOf(text).length) };
  });
  return Uint8Array.from([...head, ...new CoreWriter().entries(entries).bytes]);
}

function committing(message: CoreMessage, index: number): CoreMessage {
  writeU64(viewOf(message), 42, index);
  return message;
}

function heartbeat(): CoreMessage {
  const message = append(1, []);
  message[0] = 8;
  return message;
}

function setUp(options: { messageBytesMax?: number; holdMs?: number } = {}) {
  const { messageBytesMax = 100, holdMs = HOLD_MS } = options;
  const disk = new FakeDisk();
  disk.add(1, { index: 1, term: 1 });
  const clock = new SimClock();
  const journal = new FakeRaftJournal(disk, clock);
  const cache = new EntryCache<never>({ bytesMax: 1000, bytes: 0 }, 1000);
  const sent: string[] = [];
  const messages: CoreMessage[] = [];
  const dropped: number[] = [];
  const parts: { isOpen: boolean; room: Promise<void> | undefined } = {
    isOpen: true,
    room: undefined,
  };
  const replica: SendingReplica = {
    partitionId: 1,
    replicaId: 1,
    send(_to, message, carried) {
      if (!parts.isOpen) return false;
      const texts = carried?.payloads.map((payload) => new TextDecoder().decode(payload));
      messages.push(message);
      const isAppend = messageType(message) === CoreMessageType.append;
      sent.push(isAppend ? `${messageIndex(message) + 1}:${texts?.join("+") ?? ""}` : "other");
      assert.equal(texts === undefined ? 0 : messageEntries(message).length, texts?.length ?? 0);
      return true;
    },
    dropped: (to) => dropped.push(to),
  };
  const node = {
    limits: {
      ...DEFAULT_RAFT_LIMITS,
      messagePayloadBytesMax: messageBytesMax,
      inflightBytesMax: 2 * messageBytesMax,
    },
    options: {
      journal,
      clock,
      flowControl: new FlowControl({
        bytesMax: 0,
        partitionBytesMax: 0,
        waitingBytesMax: 0,
        waitingCountMax: 0,
      }),
    },
    nodeOf: () => "follower",
    whenRoom: () => parts.room,
    inTurn: (_from: unknown, _to: number, work: () => Promise<void>) => work(),
  };
  const sender = new RaftSender(node, replica, cache, holdMs);
  const remember = (index: number, text: string, term = TERM) => {
    const payload = bytesOf(text);
    const payloadBytes = payload.length;
    cache.add({ index, term, kind: 0, payloadBytes, payload, batch: undefined });
  };
  const store = (index: number, text: string, term = TERM) => {
    const entry = { index, term, kind: 0, payload: [bytesOf(text)] };
    disk.apply({ replicaId: 1, entries: [entry] });
  };
  return { clock, disk, cache, sender, sent, messages, dropped, parts, remember, store };
}

test("payloads that are in memory leave at once", () => {
  const { sender, sent, remember } = setUp();
  remember(2, "a");
  remember(3, "bc");
  sender.post(append(2, ["a", "bc"]));
  assert.deepEqual(sent, ["2:a+bc"]);
});

test("a pooled payload that leaves the cache while its message waits is read from the journal", async () => {
  const { cache, sender, sent, parts, store } = setUp();
  const buffer = poisoningPool().take(2);
  const payload = buffer?.bytes;
  payload?.set(bytesOf("ab"));
  cache.add({ index: 2, term: TERM, kind: 0, payloadBytes: 2, payload, buffer, batch: undefined });
  store(2, "ab");
  const [first, second] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  parts.isOpen = false;
  parts.room = first.promise;
  sender.post(append(2, ["ab"]));
  // Another partition takes the room first.
  parts.room = second.promise;
  first.resolve();
  await settle();
  cache.dropThrough(2);
  parts.isOpen = true;
  second.resolve();
  await settle();
  assert.deepEqual(sent, ["2:ab"]);
});

test("those in the journal are read; later ones wait for them, other messages do not", async () => {
  const { sender, sent, remember, store } = setUp();
  store(2, "cold");
  remember(3, "warm");
  sender.post(append(2, ["cold"]));
  sender.post(append(3, ["warm"]));
  sender.post(heartbeat());
  assert.deepEqual(sent, ["other"]);
  await settle();
  assert.deepEqual(sent, ["other", "2:cold", "3:warm"]);
  remember(4, "warmer");
  sender.post(append(4, ["warmer"]));
  assert.deepEqual(sent.at(-1), "4:warmer");
});

test("what comes while the last one of a line is sent is not forgotten", async () => {
  const { sender, sent, store } = setUp();
  for (const index of [2, 3, 4, 5]) store(index, `${index}`);
  for (const index of [2, 3, 4, 5]) {
    sender.post(append(index, [`${index}`]));
    for (let at = 0; at < index; at += 1) await undefined;
  }
  await settle();
  assert.deepEqual(sent, ["2:2", "3:3", "4:4", "5:5"]);
});

test("a message whose payload is another one's now is dropped, and what waits behind it", async () => {
  const { sender, sent, dropped, remember, store, cache } = setUp();
  remember(2, "new", TERM + 1);
  sender.post(append(2, ["old"]));
  assert.deepEqual([sent, dropped], [[], []], "the core knows better by now");
  cache.cutFrom(0);
  store(2, "new", TERM + 1);
  store(3, "next", TERM + 1);
  sender.post(append(2, ["old"]));
  sender.post(append(3, ["next"], TERM + 1));
  await settle();
  assert.deepEqual(sent, []);
  assert.deepEqual(dropped, [TO]);
  sender.post(append(3, ["next"], TERM + 1));
  await settle();
  assert.deepEqual(sent, ["3:next"]);
});

test("an entry whose payload was taken away does not leave under its old description", async () => {
  const { sender, sent, remember, cache } = setUp();
  remember(2, "payload");
  const entry = cache.at(2);
  assert.ok(entry !== undefined);
  cache.clearEntry(entry);
  sender.post(append(2, ["payload"]));
  await settle();
  assert.deepEqual(sent, []);
});

test("large messages are cut, so that none has more than allowed unless it is one entry", () => {
  const { sender, sent, remember } = setUp({ messageBytesMax: 4 });
  const texts = ["aa", "bb", "cccccc", "d", "e"];
  for (const [at, text] of texts.entries()) remember(2 + at, text);
  sender.post(append(2, texts));
  sender.arrived(TO, 3, 0);
  sender.arrived(TO, 4, 0);
  assert.deepEqual(sent, ["2:aa+bb", "4:cccccc", "5:d+e"]);
});

test("two of the largest messages are on their way, the next one when the first has arrived", () => {
  const { sender, sent, remember } = setUp({ messageBytesMax: 4 });
  const texts = ["aaaa", "bbbb", "cc", "dd", "ee"];
  for (const [at, text] of texts.entries()) remember(2 + at, text);
  for (const [at, text] of texts.entries()) sender.post(append(2 + at, [text]));
  assert.deepEqual(sent.splice(0), ["2:aaaa", "3:bbbb"]);
  sender.arrived(TO, 1, 0);
  assert.deepEqual(sent, []);
  sender.arrived(TO, 2, 0);
  assert.deepEqual(sent.splice(0), ["4:cc", "5:dd"]);
  sender.arrived(TO, 5, 0);
  assert.deepEqual(sent, ["6:ee"]);
});

test("how far all is committed does not overtake entries that wait, but asks whether what was sent is there", async () => {
  const { sender, sent, remember, store, messages } = setUp({
    messageBytesMax: 4,
    holdMs: 0,
  });
  store(2, "cold");
  sender.post(append(2, ["cold"]));
  sender.post(committing(append(3, []), 7));
  assert.deepEqual(sent, [], "it would be ahead");
  await settle();
  assert.deepEqual(sent.splice(0), ["2:cold"]);
  assert.equal(messageCommit(messages.at(-1) ?? assert.fail()), 7);
  for (const index of [3, 4, 5]) {
    remember(index, "warm");
    sender.post(append(index, ["warm"]));
  }
  assert.deepEqual(sent.splice(0), ["3:warm"]);
  sender.post(committing(append(6, []), 8));
  assert.deepEqual(sent.splice(0), ["4:"], "behind what was sent");
  assert.equal(messageCommit(messages.at(-1) ?? assert.fail()), 8);
});

test("what is on its way is not sent again unless it was lost", () => {
  const { sender, sent, remember } = setUp({ messageBytesMax: 4 });
  const texts = ["2222", "3333", "4444", "5555"];
  for (const [at, text] of texts.entries()) remember(2 + at, text);
  sender.post(append(2, texts));
  assert.deepEqual(sent.splice(0), ["2:2222", "3:3333"]);
  sender.arrived(TO, 2, 0);
  sender.post(append(3, texts.slice(1)));
  assert.deepEqual(sent.splice(0), ["4:4444", "5:"], "and it is asked what has arrived");
  sender.lost(TO);
  sender.post(append(3, texts.slice(1)));
  assert.deepEqual(sent.splice(0), ["3:3333", "4:4444"]);
});

test("a message is read and sent once, however often the core asks while it is read", async () => {
  const { sender, sent, store } = setUp();
  for (const index of [2, 3, 4]) store(index, `${index}`);
  sender.post(append(2, ["2", "3"]));
  sender.post(append(2, ["2", "3"]));
  sender.post(append(2, ["2", "3", "4"]));
  await settle();
  assert.deepEqual(sent, ["2:2+3", "4:4"]);
  sender.post(append(2, ["2", "3", "4"]));
  assert.equal(sent.at(-1), "5:", "it is asked whether they are there");
});

test("what the network has no room for waits, and nobody is told", async () => {
  const { sender, sent, dropped, parts, remember } = setUp();
  remember(2, "a");
  remember(3, "b");
  const room = Promise.withResolvers<void>();
  parts.isOpen = false;
  parts.room = room.promise;
  sender.post(append(2, ["a"]));
  sender.post(append(3, ["b"]));
  await settle();
  assert.deepEqual([sent, dropped], [[], []]);
  parts.isOpen = true;
  parts.room = undefined;
  room.resolve();
  await settle();
  assert.deepEqual([sent, dropped], [["2:a", "3:b"], []]);
});

test("who does not lead any more sends nothing of what waited", async () => {
  const { sender, sent, dropped, store } = setUp();
  store(2, "cold");
  sender.post(append(2, ["cold"]));
  sender.clear();
  await settle();
  assert.deepEqual([sent, dropped], [[], []]);
});

test("what the network does not take is told to the core", () => {
  const { sender, dropped, parts, remember } = setUp();
  remember(2, "a");
  parts.isOpen = false;
  sender.post(append(2, ["a"]));
  sender.post(heartbeat());
  assert.deepEqual(dropped, [TO]);
});

test("how far all is committed is told once in a while when nothing else is", async () => {
  const { sender, sent, clock } = setUp();
  sender.post(append(2, []));
  await clock.advance(HOLD_MS - 1);
  sender.post(append(3, []));
  assert.deepEqual(sent, []);
  await clock.advance(1);
  assert.deepEqual(sent, ["3:"], "the last one, when the first has waited long enough");
  await clock.advance(HOLD_MS);
  assert.equal(sent.length, 1);
  sender.post(append(4, []));
  await clock.advance(HOLD_MS);
  assert.deepEqual(sent, ["3:", "4:"]);
});

test("entries say it too, and other messages take it along", async () => {
  const { sender, sent, clock, remember } = setUp();
  remember(2, "a");
  sender.post(append(2, []));
  sender.post(append(2, ["a"]));
  await clock.advance(HOLD_MS);
  assert.deepEqual(sent, ["2:a"]);
  sender.post(append(3, []));
  sender.post(heartbeat());
  assert.deepEqual(sent, ["2:a", "3:", "other"]);
  await clock.advance(HOLD_MS);
  assert.equal(sent.length, 3);
});

test("what is held for one replica does not go with what another one gets, nor after the end", async () => {
  const { sender, sent, clock } = setUp();
  const toOther = heartbeat();
  writeU64(viewOf(toOther), 2, TO + 1);
  sender.post(append(2, []));
  sender.post(toOther);
  assert.deepEqual(sent, ["other"]);
  sender.close();
  await clock.advance(HOLD_MS);
  assert.deepEqual(sent, ["other"]);
});

test("a partition may tell at once how far all is committed", () => {
  const { sender, sent } = setUp({ holdMs: 0 });
  sender.post(append(2, []));
  assert.deepEqual(sent, ["2:"]);
});

/** A sender whose follower has acknowledged entry 2 after it was committed. */
function setUpSpare(options: Parameters<typeof setUp>[0] = {}) {
  const world = setUp(options);
  const { sender, sent, remember } = world;
  for (const [at, text] of ["a", "b", "c", "d"].entries()) remember(2 + at, text);
  sender.post(append(2, ["a"]));
  sender.arrived(TO, 2, 2);
  assert.deepEqual(sent.splice(0), ["2:a"]);
  return world;
}

test("entries for a spare follower leave as one message, with the latest commit index", async () => {
  const { sender, sent, messages, clock } = setUpSpare();
  sender.post(committing(append(3, ["b"]), 2));
  sender.post(committing(append(4, []), 3));
  sender.post(committing(append(4, ["c", "d"]), 3));
  sender.post(committing(append(6, []), 5));
  await clock.advance(HOLD_MS - 1);
  assert.deepEqual(sent, []);
  await clock.advance(1);
  assert.deepEqual(sent, ["3:b+c+d"]);
  assert.deepEqual(messages.at(-1), committing(append(3, ["b", "c", "d"]), 5));
});

test("a message that does not continue the held ones is not joined with them", async () => {
  const { sender, sent, clock } = setUpSpare();
  sender.post(append(3, ["b"]));
  sender.post(append(5, ["d"]));
  assert.deepEqual(sent, ["3:b"]);
  await clock.advance(HOLD_MS);
  assert.deepEqual(sent, ["3:b", "5:d"]);
});

test("held entries leave when their follower completes a majority, but not when it repeats itself", () => {
  const { sender, sent } = setUpSpare();
  sender.post(append(3, ["b"]));
  sender.post(heartbeat());
  sender.post(append(4, ["c"]));
  sender.arrived(TO, 2, 1);
  assert.deepEqual(sent.splice(0), ["3:b", "other"]);
  sender.arrived(TO, 3, 2);
  sender.post(append(5, ["d"]));
  assert.deepEqual(sent, ["4:c", "5:d"]);
});

test("after a rejection or a lost connection, held entries are dropped and the next ones leave at once", async () => {
  for (const isLost of [false, true]) {
    const { sender, sent, clock } = setUpSpare();
    sender.post(append(3, ["b"]));
    const resend = () => sender.post(append(2, ["a", "b"]));
    if (isLost) {
      sender.lost(TO);
      resend();
    } else sender.rejected(TO, 2, resend);
    assert.deepEqual(sent, ["2:a+b"]);
    await clock.advance(HOLD_MS);
    assert.equal(sent.length, 1);
  }
});

test("a replica that no longer leads drops the held entries", async () => {
  const { sender, sent, clock } = setUpSpare();
  sender.post(append(3, ["b"]));
  sender.clear();
  await clock.advance(HOLD_MS);
  assert.deepEqual(sent, []);
});

test("a partition that tells its commit index at once holds no entries", () => {
  const { sender, sent } = setUpSpare({ holdMs: 0 });
  sender.post(append(3, ["b"]));
  assert.deepEqual(sent, ["3:b"]);
});
