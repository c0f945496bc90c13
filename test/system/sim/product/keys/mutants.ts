import type { TestContext } from "node:test";
import { ErasedFilter } from "../../../../../src/topics/erasure/erased-filter.ts";
import { KeyEraser } from "../../../../../src/topics/erasure/key-eraser.ts";
import { Tombstones } from "../../../../../src/topics/keys/tombstones.ts";

interface Mutant {
  /** What the model must report first. */
  readonly violation: RegExp;
  readonly introduce: (mock: TestContext["mock"]) => unknown;
}

type Search = Parameters<Tombstones["lastOf"]>;
const { lastOf } = Tombstones.prototype;

/** Servers with one fault each in the erasure of deleted keys. */
export const MUTANTS: Readonly<Record<string, Mutant>> = {
  "a tombstone also hides the keys that begin with its key": {
    violation:
      /is missing|skips|lacks|not the next live key|nobody has asked|before an earlier record/,
    introduce: (mock) =>
      mock.method(
        Tombstones.prototype,
        "lastOf",
        async function (this: Tombstones, ...[key, ...rest]: Search) {
          return (
            (await lastOf.call(this, key, ...rest)) ??
            lastOf.call(this, key.subarray(0, 1), ...rest)
          );
        },
      ),
  },
  "a read by key begins before the tombstone": {
    violation: /which is before the tombstone/,
    // Only that read limits its wait for the index.
    introduce: (mock) =>
      mock.method(
        Tombstones.prototype,
        "lastOf",
        async function (this: Tombstones, ...[key, range, wait]: Search) {
          return wait === undefined ? await lastOf.call(this, key, range) : undefined;
        },
      ),
  },
  "a replica returns erased records while its files have them": {
    violation: /returns the erased|which is before the tombstone/,
    introduce: (mock) =>
      mock.method(
        ErasedFilter.prototype,
        "read",
        (...[, limits, read]: Parameters<ErasedFilter["read"]>) => read(limits),
      ),
  },
  "a replica hides erased records, and never rewrites its files": {
    violation: /still have the erased/,
    introduce: (mock) => mock.getter(KeyEraser.prototype, "isDue", () => false),
  },
};
