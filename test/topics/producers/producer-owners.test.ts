import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { OWNER_SHARE, ownedId, ownerFor } from "../../../src/topics/producers/producer-owners.ts";
import { PRODUCERS_MAX } from "../../../src/topics/producers/producer-slots.ts";
import { ProducerTable } from "../../../src/topics/producers/producers.ts";

function open(table: ProducerTable, count: number, idOf: (number: number) => string): string[] {
  const ids = Array.from({ length: count }, (_, number) => idOf(number));
  for (const id of ids) table.open(id, 1);
  return ids;
}

function known(table: ProducerTable, ids: readonly string[]): string[] {
  return ids.filter((id) => table.judge({ id, epoch: 1, sequence: 0 }).refusal === undefined);
}

test("a caller that opens many producers evicts its own, also after a restart", () => {
  const first = new ProducerTable();
  const shared = open(first, PRODUCERS_MAX, (number) => `p${number}`);
  const users = open(first, PRODUCERS_MAX, (number) => ownedId(ownerFor(`user ${number}`), "p"));
  const writer = new ByteWriter();
  first.encode(writer);
  const table = ProducerTable.decode(new ByteReader(writer.finish()));

  const owner = ownerFor("busy");
  const own = open(table, 300, (number) => ownedId(owner, `p${number}`));
  assert.deepEqual(known(table, shared), shared);
  assert.deepEqual(known(table, users), users.slice(OWNER_SHARE + 1));
  assert.deepEqual(known(table, own), own.slice(-OWNER_SHARE - 1));

  table.open("another", 1);
  assert.deepEqual(known(table, shared), shared.slice(1));
  assert.equal(table.count, 2 * PRODUCERS_MAX);
});
