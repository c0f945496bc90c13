import assert from "node:assert/strict";
import { test } from "node:test";
import { MESSAGES_MAX } from "../../../src/kafka/errors.ts";
import { CLOSING_EPOCH } from "../../../src/kafka/session-epochs.ts";
import { SESSION_PARTITIONS_MAX } from "../../../src/kafka/shares/share-session.ts";
import { invalid } from "../../../src/service/kafka/groups/errors.ts";
import { FakeConnection, TOPIC_ID } from "./fake-connection.ts";

const ACCEPTED = [{ firstOffset: 0, lastOffset: 0, acknowledgeTypes: [1] }];

function naming(indexes: number[], acknowledgementBatches = ACCEPTED) {
  const partitions = indexes.map((partitionIndex) => ({ partitionIndex, acknowledgementBatches }));
  return { topics: [{ topicId: TOPIC_ID, partitions }] };
}

const REFUSED: [what: string, request: Parameters<FakeConnection["request"]>, code: string][] = [
  ["opens a session and acknowledges", [0, naming([0])], "INVALID_REQUEST"],
  ["has no group", [0, { groupId: null }], "INVALID_GROUP_ID"],
  ["has no member", [0, { memberId: null }], "INVALID_REQUEST"],
  ["skips an epoch", [2], "INVALID_SHARE_SESSION_EPOCH"],
  ["continues another member's session", [1, { memberId: "other" }], "SHARE_SESSION_NOT_FOUND"],
  ["continues another group's session", [1, { groupId: "other" }], "SHARE_SESSION_NOT_FOUND"],
];

for (const [what, request, code] of REFUSED)
  test(`a request that ${what} is refused`, () => {
    const connection = new FakeConnection();
    connection.request(0);
    assert.throws(() => connection.request(...request), { code });
  });

test("a partition is acknowledged once, and the response has the shortest lease", async () => {
  const connection = new FakeConnection();
  connection.partitions[0].leaseMs = 700;
  await connection.request(0, naming([0], [])).acknowledge();
  const request = connection.request(1, naming([0, 1, 1]));
  await request.acknowledge();
  assert.deepEqual(connection.operations, ["acknowledge t~0", "acknowledge t~1"]);
  const { acquisitionLockTimeoutMs, responses } = request.toResponse((result) => result);
  assert.equal(acquisitionLockTimeoutMs, 700);
  assert.deepEqual(
    responses[0]?.partitions.map((one) => one.acknowledgeError?.errorMessage),
    [undefined, "The request names the partition twice"],
  );
});

test("a forgotten partition stays in the session until its held records go back", async () => {
  const connection = new FakeConnection();
  const { session } = connection.request(0);
  for (const index of [0, 1]) session.add(TOPIC_ID, index);
  session.find(TOPIC_ID, 1).mayBeHeld = true;
  for (const index of [0, 1]) session.forget(TOPIC_ID, index);
  assert.equal(session.size, 1);
  await connection.request(CLOSING_EPOCH).acknowledge();
  assert.deepEqual(connection.operations, ["acknowledge t~1"]);
});

test("the last acknowledgements may arrive on a new connection", async () => {
  const connection = new FakeConnection();
  await connection.request(CLOSING_EPOCH, naming([0])).acknowledge();
  assert.deepEqual(connection.operations, ["acknowledge t~0"]);
});

test("a full session refuses only new partitions", () => {
  const { session } = new FakeConnection().request(0);
  for (let index = 0; index < SESSION_PARTITIONS_MAX; index += 1) session.add(TOPIC_ID, index);
  session.add(TOPIC_ID, 0);
  assert.throws(() => session.add(TOPIC_ID, SESSION_PARTITIONS_MAX), /at most 10000 partitions/);
});

test("only the first errors of a request have messages", () => {
  const [request, error] = [new FakeConnection().request(0), invalid("Wrong")];
  const messages = Array.from(
    { length: MESSAGES_MAX + 1 },
    () => request.report(error).errorMessage,
  );
  assert.deepEqual(messages.slice(-2), ["Wrong", ""]);
});
