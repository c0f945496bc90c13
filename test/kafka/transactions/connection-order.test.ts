// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ConnectionOrder,
  OutdatedConnection,
  REMEMBERED_PRODUCERS_MAX,
} from "../../../src/service/kafka/transactions/connection-order.ts";

const USE = { term: 1, owner: "app", producer: { producerId: 0, epoch: 0 } };

test("a new term refuses an EndTxn on an earlier connection, until the producer uses that again", () => {
  const order = new ConnectionOrder();
  const connection = order.open();
  order.note({ ...USE, connection });
  const later = { ...USE, term: 3, connection };
  assert.throws(() => order.admitEnd(later), OutdatedConnection);
  order.note(later);
  order.admitEnd(later);
});

test("a connection stays outdated when its producer is forgotten, and no other caller outdates it", () => {
  const order = new ConnectionOrder();
  order.note({ ...USE, connection: order.open() });
  const [older, newer] = [order.open(), order.open()];
  order.note({ ...USE, owner: "other", connection: newer });
  order.admitEnd({ ...USE, connection: older });
  order.note({ ...USE, connection: newer });
  for (let producerId = 1; producerId <= REMEMBERED_PRODUCERS_MAX; producerId += 1)
    order.note({ ...USE, producer: { producerId, epoch: 0 }, connection: older });
  assert.throws(() => order.admitEnd({ ...USE, connection: older }), OutdatedConnection);
  order.note({ ...USE, connection: older });
  assert.throws(() => order.admitEnd({ ...USE, connection: older }), OutdatedConnection);
  order.admitEnd({ ...USE, connection: newer });
});
