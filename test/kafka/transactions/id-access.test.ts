import assert from "node:assert/strict";
import { test } from "node:test";
import type { Caller } from "../../../src/access/caller.ts";
import { EVERYTHING, GrantSet } from "../../../src/access/grants.ts";
import { IdAccess } from "../../../src/service/kafka/transactions/id-access.ts";
import { initOf, Machine } from "../../topics/transactions/machine.ts";

function accessOf(fields: Partial<Caller>): IdAccess {
  const caller = { kind: "token", grants: new GrantSet([]), ...fields };
  const parts = [{}, { access: { caller } }] as ConstructorParameters<typeof IdAccess>;
  return new IdAccess(...parts);
}

test("the ID of a caller with a policy does not pass to another caller with that policy", () => {
  const policy = {
    allows: (name: string, _: string, topic?: string) => topic === name,
    mentions: () => false,
  };
  const owner = accessOf({ name: "a", policy });
  const machine = new Machine();
  machine.run({ ...initOf("app", "token:a"), scope: owner.scope });
  const id = machine.state.transactionalIds.all.get("app") ?? assert.fail();
  assert.equal(owner.mayUse(id), true);
  assert.equal(accessOf({ name: "b", policy }).mayUse(id), false);
  assert.equal(accessOf({ name: "c", grants: new GrantSet(EVERYTHING) }).mayUse(id), true);
});
