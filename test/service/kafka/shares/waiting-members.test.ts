import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../../src/base/errors.ts";
import { waitInTurn } from "../../../../src/service/kafka/shares/waiting-members.ts";
import type { PartitionGroups } from "../../../../src/topics/topics.ts";

const groupsWith = (whenReady: PartitionGroups["whenReady"]) => ({ whenReady }) as PartitionGroups;

test("only the member that has waited longest is subscribed, and passes its turn on once", () => {
  const events: string[] = [];
  const groups = groupsWith((_group, listener) => {
    listener();
    return () => void events.push("unsubscribed");
  });
  const wait = (name: string) => waitInTurn(groups, "g", () => events.push(name));
  const [first, second, third] = [wait("first"), wait("second"), wait("third")];
  for (const pass of [second, first, first, third]) pass();
  assert.deepEqual(events, ["first", "unsubscribed", "third", "unsubscribed"]);
});

test("an error of the partition wakes the member, but a bug is thrown", (t) => {
  const listener = t.mock.fn();
  const wait = (error: Error) =>
    waitInTurn(
      groupsWith(() => {
        throw error;
      }),
      "g",
      listener,
    );
  wait(new ProglogError("NOT_LEADER", "The leader has changed"));
  assert.throws(() => wait(new TypeError("A bug")), TypeError);
  assert.equal(listener.mock.callCount(), 1);
});
