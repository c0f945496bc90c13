// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { MalformedBytesError, UnfitValueError } from "../../../src/base/bytes.ts";
import {
  type CatalogueCommand,
  decodeCatalogueCommand,
  encodeCatalogueCommand,
} from "../../../src/metadata/catalogue-commands.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import {
  decodeEntry,
  encodeEntry,
  type ProposedCommand,
} from "../../../src/topics/state/commands.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import fc from "../../support/fast-check.ts";
import { applyCommand } from "./apply-command.ts";
import { CATALOGUE_COMMANDS, damaged, records, TOPIC_ENTRIES } from "./damaged-entries.ts";

const MAX = Number.MAX_SAFE_INTEGER;

/** @returns false when the entry is refused as a whole */
function isApplied(apply: () => void): boolean {
  try {
    apply();
    return true;
  } catch (error) {
    if (error instanceof MalformedBytesError) return false;
    throw error;
  }
}

// Goal: nothing that can be committed ends all replicas at every start. Method: apply entries with random damage: each
// is understood or malformed, nothing else is thrown, and the state that they leave can be read from a checkpoint.
test("whatever bytes an entry of a topic has, its state goes on and opens again", () => {
  const entries = TOPIC_ENTRIES.map((commands) => encodeEntry(commands, 1_000));
  let appliedCount = 0;
  fc.assert(
    fc.property(damaged(entries), (payloads) => {
      const state = PartitionState.empty({});
      for (const [at, payload] of payloads.entries()) {
        const isUnderstood = isApplied(() => {
          for (const command of decodeEntry(payload).commands) applyCommand(state, command, at + 2);
        });
        if (isUnderstood) appliedCount += 1;
      }
      const bytes = state.encode();
      assert.deepEqual(PartitionState.decode(bytes).encode(), bytes);
    }),
    { numRuns: 1_000 },
  );
  assert.ok(appliedCount > 100, `${appliedCount} entries were understood`);
});

test("whatever bytes an entry of the catalogue has, its state goes on and opens again", () => {
  const entries = CATALOGUE_COMMANDS.map(encodeCatalogueCommand);
  let appliedCount = 0;
  fc.assert(
    fc.property(damaged(entries), (payloads) => {
      const state = new CatalogueState();
      for (const payload of entries.slice(0, 4)) state.apply(decodeCatalogueCommand(payload));
      for (const payload of payloads) {
        if (isApplied(() => state.apply(decodeCatalogueCommand(payload)))) appliedCount += 1;
      }
      const bytes = state.encode();
      assert.deepEqual(CatalogueState.decode(bytes).encode(), bytes);
    }),
    { numRuns: 1_000 },
  );
  assert.ok(appliedCount > 100, `${appliedCount} entries were understood`);
});

/** Fields whose texts are words of ours, which the compiler checks. */
const WORDS = new Set(["kind", "role", "state", "cleared"]);

/** Each number of `value` in turn replaced by `unfit`, and each text by one that has no UTF-8. */
function* spoilt(value: unknown, unfit: number): Generator<unknown> {
  if (typeof value === "number") yield unfit;
  else if (typeof value === "string") yield "\ud800";
  else if (Array.isArray(value)) {
    for (const [at, item] of value.entries()) {
      for (const other of spoilt(item, unfit)) yield value.with(at, other);
    }
  } else if (value instanceof Uint8Array) {
    // Bytes have no number that does not fit.
  } else if (typeof value === "object" && value !== null && !("starts" in value)) {
    for (const [key, item] of Object.entries(value)) {
      if (WORDS.has(key)) continue;
      for (const other of spoilt(item, unfit)) yield { ...value, [key]: other };
    }
  }
}

const UNFIT_NUMBERS = [-1, 0.5, MAX + 1, Number.NaN, Number.POSITIVE_INFINITY];

test("a command with any value that does not fit its field is not encoded", () => {
  let count = 0;
  for (const unfit of UNFIT_NUMBERS) {
    for (const commands of TOPIC_ENTRIES) {
      for (const other of spoilt(commands, unfit)) {
        count += 1;
        const encode = () => encodeEntry(other as ProposedCommand[], 1);
        assert.throws(encode, UnfitValueError, JSON.stringify(other));
      }
      assert.throws(() => encodeEntry(commands, unfit), UnfitValueError);
    }
    for (const command of CATALOGUE_COMMANDS) {
      for (const other of spoilt(command, unfit)) {
        count += 1;
        const encode = () => encodeCatalogueCommand(other as CatalogueCommand);
        assert.throws(encode, UnfitValueError, JSON.stringify(other));
      }
    }
  }
  assert.ok(count > 200, `${count} commands were tried`);
});

test("a producer id of 255 bytes comes back, one of 256 is not encoded", () => {
  const append = (id: string): ProposedCommand => ({
    kind: "append",
    expectedNextOffset: undefined,
    fencingToken: undefined,
    records,
    producer: { id, epoch: 1, sequence: 0 },
  });
  const longest = "é".repeat(127).concat("x");
  const [command] = decodeEntry(encodeEntry([append(longest)], 1)).commands;
  assert.equal(command?.kind === "append" && command.producer?.id, longest);
  assert.throws(() => encodeEntry([append(`${longest}x`)], 1), UnfitValueError);
  assert.throws(() => encodeEntry([append("p"), append("a".repeat(256))], 1), UnfitValueError);
});
