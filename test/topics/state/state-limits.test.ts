// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { TOPIC_SETTINGS } from "../../../src/base/setting-definitions.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { TOPIC_ENTRY_BYTES_MAX } from "../../../src/metadata/catalogue-topics.ts";
import { KNOWN_SERVER_COUNT_MAX, MEMBER_COUNT_MAX } from "../../../src/metadata/members.ts";
import { CORE_STATE_BYTES_MAX, LARGE_STATE_BYTES_MAX } from "../../../src/raft/core.ts";
import { FENCING_SCOPE } from "../../../src/topics/definitions/names.ts";
import { FENCING_SCOPES_MAX } from "../../../src/topics/producers/fencing.ts";
import { PRODUCERS_MAX } from "../../../src/topics/producers/producer-slots.ts";
import { IN_FLIGHT_MAX } from "../../../src/topics/producers/producers.ts";
import { PartitionState, TIME_RESETS_MAX } from "../../../src/topics/state/partition-state.ts";
import { applyCommand } from "./apply-command.ts";

// Goal: whatever a state holds, it can be sent to a new replica. Method: each table is filled up to its limit, with the
// longest names and the largest numbers that there can be.

const NUMBER = 2 ** 52;
const TIME_US = 4e15;

const SETTINGS = Object.fromEntries(
  // The appends below have neither stamps nor a ttl. These settings take a few bytes more at most when they are on.
  Object.entries(TOPIC_SETTINGS).map(([name, { max }]) => [
    name,
    name === "stampWriter" || name === "keyTtlMs" ? 0 : max,
  ]),
);

/** A text of that length that is another one for each number. */
function nameOf(number: number, length: number): string {
  return `${number}`.padStart(length, "n");
}

test("a topic with as many producers as there can be, and all else, fits into a message", () => {
  const timeResets = Array.from({ length: TIME_RESETS_MAX }, (_, at) => NUMBER - at);
  const state = new PartitionState({
    settings: SETTINGS,
    startOffset: NUMBER,
    nextOffset: NUMBER,
    lastAppendTimeUs: TIME_US,
    timeResets,
  });
  for (let number = 0; number < PRODUCERS_MAX + 1; number += 1) {
    const producerId = nameOf(number, 64);
    const epoch = NUMBER + number;
    applyCommand(state, { kind: "open", producerId, clockUs: TIME_US }, epoch);
    for (let sequence = 0; sequence < IN_FLIGHT_MAX; sequence += 1) {
      const producer = { id: producerId, epoch, sequence };
      const recordCount = 1_000_000;
      const conditions = { fencingToken: NUMBER, expectedNextOffset: undefined };
      const append = { kind: "append", clockUs: TIME_US, recordCount, producer } as const;
      const outcome = applyCommand(state, { ...append, ...conditions }, epoch);
      assert.equal(outcome.kind, "appended");
    }
  }
  for (let number = 0; number < FENCING_SCOPES_MAX + 1; number += 1) {
    const fencingScope = nameOf(number, FENCING_SCOPE.max);
    const conditions = { fencingScope, fencingToken: NUMBER, expectedNextOffset: undefined };
    const append = {
      kind: "append",
      clockUs: TIME_US,
      recordCount: 1,
      producer: undefined,
    } as const;
    assert.equal(applyCommand(state, { ...append, ...conditions }, NUMBER).kind, "appended");
  }
  assert.equal(state.producerCount, PRODUCERS_MAX);
  const bytes = state.encode();
  assert.ok(bytes.length > 2 * 2 ** 20, "as much as there can be");
  assert.ok(bytes.length <= CORE_STATE_BYTES_MAX, `${bytes.length} bytes`);
  assert.deepEqual(PartitionState.decode(bytes).encode(), bytes);
});

test("a catalogue with as many servers as it may ever know, and many topics, can be sent", () => {
  const state = new CatalogueState();
  const clockUs = TIME_US;
  const server = (number: number) => ({
    nodeId: nameOf(number, 64),
    address: nameOf(number, 300),
    zone: nameOf(number, 64),
    version: "9".repeat(64),
    featureLevel: 2 ** 32 - 1,
    folderNonce: "f".repeat(64),
  });
  state.apply({ kind: "found", clockUs, clusterId: nameOf(0, 64), server: server(0) });
  const fill = () => {
    for (let number = 1; state.members().length < MEMBER_COUNT_MAX; number += 1) {
      state.apply({ kind: "addServer", clockUs, server: server(number) });
    }
  };
  fill();
  const before = state.encode().length;
  for (let number = 1; number <= 100; number += 1) {
    state.apply({ kind: "removeServer", clockUs, nodeId: nameOf(number, 64), force: true });
  }
  fill();
  // Those removed are known by their ids alone, once their replicas of the catalogue have left.
  const removedBytes = (state.encode().length - before) / 100;
  const serversBytes = before + removedBytes * (KNOWN_SERVER_COUNT_MAX - MEMBER_COUNT_MAX);
  const places = state
    .members()
    .slice(0, TOPIC_SETTINGS.replicationFactor.max)
    .map(({ nodeId }) => ({ nodeId, role: "voter" }) as const);
  const topicsFrom = state.encode().length;
  for (let number = 0; number < 1_000; number += 1) {
    const outcome = state.apply({
      kind: "create",
      clockUs,
      name: nameOf(number, 128),
      settings: SETTINGS,
      places,
      topicCountMax: Number.MAX_SAFE_INTEGER,
    });
    assert.equal(outcome.kind, "created");
  }
  const bytes = state.encode();
  const topicBytes = (bytes.length - topicsFrom) / 1_000;
  assert.ok(topicBytes <= TOPIC_ENTRY_BYTES_MAX, `${topicBytes} bytes a topic`);
  // New topics are refused from half of what can be sent.
  assert.ok(serversBytes < LARGE_STATE_BYTES_MAX / 2, `${serversBytes} bytes of servers`);
  assert.deepEqual(CatalogueState.decode(bytes).encode(), bytes);
});
