// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Budget } from "../../../src/base/budget.ts";
import { MIB } from "../../../src/base/units.ts";
import { BodyAccounts } from "../../../src/service/admission/body-account.ts";
import { ConnectionHold } from "../../../src/service/admission/connection-hold.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import { REQUEST_LIMITS } from "../../../src/service/limits.ts";
import type { Connection } from "../../../src/service/origin.ts";

const LIMITS = { ...REQUEST_LIMITS, bodyBytesMax: 8 * MIB };
const AUTHENTICATED = { access: { isAnonymous: false } } as RequestContext;

test("the bytes that arrive with a connection's first authenticated request must fit the clients' budget", () => {
  const [clients, anonymous] = [
    new BodyAccounts(new Budget(LIMITS.bodyBytesMax), 0.5),
    new BodyAccounts(new Budget(LIMITS.bodyBytesMax), 0.5),
  ];
  const holds = Array.from(
    { length: 5 },
    () => new ConnectionHold({} as Connection, clients, anonymous),
  );
  const reasons = holds.map((hold) => {
    assert.equal(hold.set(MIB), undefined);
    return hold.noteCall(AUTHENTICATED)?.reason;
  });
  assert.deepEqual(reasons, [undefined, undefined, undefined, undefined, "RATE_LIMITED"]);
  for (const hold of holds) hold.close();
  assert.deepEqual([clients.budget.bytes, anonymous.budget.bytes], [0, 0]);
});

for (const [state, sharedMib, floodMib] of [
  ["under memory pressure", 0, 10],
  ["without memory pressure", 60, 30],
] as const) {
  test(`${state}, the connection of another caller stays open beside a flood`, () => {
    const limits = { ...LIMITS, bodyBytesMax: 60 * MIB };
    const backing = { parent: new Budget(sharedMib * MIB), reserveBytes: 15 * MIB };
    const clients = new BodyAccounts(new Budget(limits.bodyBytesMax, backing), 0.5);
    const connect = (caller: object) => {
      const hold = new ConnectionHold(
        {} as Connection,
        clients,
        new BodyAccounts(new Budget(limits.bodyBytesMax), 0.5),
      );
      hold.noteCall({ access: { isAnonymous: false, caller } } as RequestContext);
      return hold;
    };
    const flooding = { kind: "token", name: "flood" };
    for (let count = 0; count < floodMib; count += 1)
      assert.equal(connect(flooding).set(MIB), undefined);
    assert.equal(connect(flooding).set(MIB)?.reason, "RATE_LIMITED");
    assert.equal(connect({ kind: "token", name: "other" }).set(MIB), undefined);
  });
}
