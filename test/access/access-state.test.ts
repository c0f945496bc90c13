// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ACCESS_COMMAND,
  type AccessCommand,
  AccessState,
  HOLDER_COUNT_MAX,
  NO_LIMITS,
} from "../../src/access/access-state.ts";
import { actionsOf } from "../../src/access/grants.ts";
import { ByteReader, ByteWriter, NewerFormatError } from "../../src/base/bytes.ts";
import fc from "../support/fast-check.ts";
import { accessCommands } from "./access-arbitrary.ts";

const SECOND_US = 1_000_000;
const DAY_US = 86_400 * SECOND_US;

const hashOf = (byte: number) => new Uint8Array(32).fill(byte);
const consume = (topic: string) => ({ actions: actionsOf(["consume"]), topic });

function create(name: string, byte: number, expireTimeUs = 0): AccessCommand {
  const grants = [consume("orders")];
  return {
    kind: "createToken",
    name,
    grants,
    limits: NO_LIMITS,
    hash: hashOf(byte),
    expireTimeUs,
  };
}

function encode(state: AccessState): Uint8Array {
  const writer = new ByteWriter();
  state.write(writer);
  return writer.finish();
}

test("what is written of the state and of its commands is read back", () => {
  fc.assert(
    fc.property(fc.array(accessCommands, { maxLength: 40 }), (commands) => {
      let state = new AccessState();
      for (const [at, command] of commands.entries()) {
        const writer = new ByteWriter();
        ACCESS_COMMAND.write(writer, command);
        const again = ACCESS_COMMAND.read(new ByteReader(writer.finish()));
        assert.deepEqual(again, structuredClone(command));
        const twin = AccessState.read(new ByteReader(encode(state)));
        assert.deepEqual(twin.apply(again, at), structuredClone(state.apply(command, at)));
        assert.deepEqual(encode(twin), encode(state));
        state = twin;
      }
    }),
    { numRuns: 200 },
  );
});

test("a token is found by its secret, replaced without a gap, and gone when it is revoked", () => {
  const state = new AccessState();
  assert.equal(state.isGuarded, false);
  state.apply(create("billing", 1), 1);
  assert.equal(state.isGuarded, true);
  assert.equal(state.tokenOf(hashOf(1))?.token.name, "billing");
  assert.equal(state.tokenOf(hashOf(2)), undefined);

  state.apply(
    {
      kind: "replaceToken",
      name: "billing",
      hash: hashOf(2),
      expireTimeUs: 0,
      oldExpireTimeUs: 10 * SECOND_US,
    },
    SECOND_US,
  );
  assert.equal(state.tokenOf(hashOf(1))?.secret.expireTimeUs, 10 * SECOND_US);
  assert.equal(state.tokenOf(hashOf(2))?.secret.expireTimeUs, 0);

  assert.equal(state.apply({ kind: "revokeToken", name: "billing" }, 2).kind, "accessChanged");
  assert.equal(state.tokenOf(hashOf(1)), undefined);
  assert.equal(state.tokenOf(hashOf(2)), undefined);
  // Or the end of the last token would open everything to everybody.
  assert.equal(state.isGuarded, true);
  assert.equal(AccessState.read(new ByteReader(encode(state))).isGuarded, true);
});

test("a name is free again when its token has expired, and not before", () => {
  const state = new AccessState();
  state.apply(create("job", 1, 5 * SECOND_US), SECOND_US);
  assert.deepEqual(state.apply(create("job", 2), 4 * SECOND_US), {
    kind: "refused",
    reason: "TOKEN_EXISTS",
    metadata: { token: "job" },
  });
  assert.equal(state.apply(create("job", 2), 5 * SECOND_US).kind, "token");
  assert.equal(state.tokenOf(hashOf(1)), undefined);
});

test("expired tokens are listed for a day, and make room for others", () => {
  const state = new AccessState();
  for (let at = 0; at < HOLDER_COUNT_MAX; at += 1) {
    state.apply(create(`t${at}`, at % 256, SECOND_US), 0);
  }
  assert.equal(state.apply(create("one more", 1), DAY_US).kind, "refused");
  assert.equal(state.tokens().length, HOLDER_COUNT_MAX);
  assert.equal(state.apply(create("one more", 1), DAY_US + SECOND_US).kind, "token");
  assert.deepEqual(
    state.tokens().map(({ name }) => name),
    ["one more"],
  );
});

test("grants of a name add up, and are taken away one by one", () => {
  const state = new AccessState();
  const produce = { actions: actionsOf(["produce"]), topic: "orders" };
  state.apply({ kind: "grant", name: "cn", grants: [consume("orders")] }, 0);
  state.apply({ kind: "grant", name: "cn", grants: [produce, consume("x*")] }, 0);
  assert.deepEqual(state.grantsOf("cn")?.grants, [
    { actions: actionsOf(["produce", "consume"]), topic: "orders" },
    consume("x*"),
  ]);
  state.apply({ kind: "revoke", name: "cn", grants: [produce] }, 0);
  assert.deepEqual(state.grantsOf("cn")?.grants, [consume("orders"), consume("x*")]);
  assert.equal(state.apply({ kind: "revoke", name: "cn", grants: [produce] }, 0).kind, "refused");
  state.apply({ kind: "revoke", name: "cn", grants: [] }, 0);
  assert.equal(state.grantsOf("cn"), undefined);
});

test("what only a newer version knows is said to be so", () => {
  const grant = new ByteWriter().u8(4).text("n").varint(1).u8(1).u8(3).text("t").u8(0).finish();
  assert.throws(() => ACCESS_COMMAND.read(new ByteReader(grant)), NewerFormatError);
  assert.throws(() => ACCESS_COMMAND.read(new ByteReader(Uint8Array.of(99))), NewerFormatError);
});
