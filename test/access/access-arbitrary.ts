import { type AccessCommand, HASH_BYTES, NO_LIMITS } from "../../src/access/access-state.ts";
import fc from "../support/fast-check.ts";

const name = fc.constantFrom("a", "b", "c", "group:a", "anonymous");
const topic = fc.constantFrom("*", "orders", "orders-*", "o*");
const grants = fc.array(
  fc.oneof(
    fc.record({ actions: fc.integer({ min: 1, max: 127 }), topic }),
    fc.record({ actions: fc.constantFrom(32, 64, 96), topic, key: fc.constantFrom("k", "ü/*") }),
    fc.record({ actions: fc.constant(128), topic, group: fc.constantFrom("*", "k") }),
  ),
  { maxLength: 3 },
);
const hash = fc.uint8Array({ minLength: HASH_BYTES, maxLength: HASH_BYTES });
const expireTimeUs = fc.constantFrom(0, 0, 5, 15, 1e15);
const limits = fc.constantFrom(NO_LIMITS, { ...NO_LIMITS, callsPerSecond: 10, streams: 3 });

/** Random changes of who may do what, with few names, so that they meet. */
export const accessCommands: fc.Arbitrary<AccessCommand> = fc.oneof(
  fc.record({
    kind: fc.constant("createToken" as const),
    name,
    grants,
    limits,
    hash,
    expireTimeUs,
  }),
  fc.record({
    kind: fc.constant("replaceToken" as const),
    name,
    hash,
    expireTimeUs,
    oldExpireTimeUs: expireTimeUs,
  }),
  fc.record({ kind: fc.constant("revokeToken" as const), name }),
  fc.record({
    kind: fc.constant("grant" as const),
    name,
    grants,
    limits: fc.option(limits, { nil: undefined }),
  }),
  fc.record({ kind: fc.constant("revoke" as const), name, grants }),
  fc.record({
    kind: fc.constant("administrator" as const),
    nodeId: fc.constantFrom("n1", "n2", "n3"),
    hash,
  }),
);
