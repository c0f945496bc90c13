// @tiers ci
// @runtimes bun node
// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { TRANSACTIONAL_ID_LENGTH_MAX } from "../../../src/topics/transactions/transactional-ids.ts";
import { retainedBytes } from "../../support/retained.ts";
import { commitOf, enlistment, initOf, Machine } from "./machine.ts";

const ADD: Readonly<Record<string, (machine: Machine, at: number) => void>> = {
  "open transactions": (machine, at) =>
    machine.append(enlistment(at, 0, "€".repeat(TRANSACTIONAL_ID_LENGTH_MAX))),
  "open transactions with short names": (machine, at) => machine.append(enlistment(at)),
  ranges: ({ state }, at) => {
    const open = enlistment(at % 3);
    for (let offset = 400 * at; offset < 400 * (at + 1); offset += 2)
      state.transactions.appended(open, offset, offset + 1, 1);
  },
  "transactional IDs": (machine, at) => machine.run(initOf(`app-${at}`, `jwt:${at}`)),
  "transactional IDs of one caller": (machine, at) => machine.run(initOf(`app-${at}`)),
  "IDs of commits": (machine, at) => machine.run(commitOf(`${at}`.padEnd(20, "x"))),
};

for (const [name, add] of Object.entries(ADD)) {
  test(`${name} use no more memory than is counted`, async () => {
    const machine = new Machine(false);
    for (let at = 0; at < 2_000; at += 1) add(machine, at);
    const bytes = machine.state.encode();
    const before = await retainedBytes();
    const states = Array.from({ length: 20 }, () => PartitionState.decode(bytes));
    const used = (await retainedBytes()) - before;
    const counted = states
      .flatMap((state) => [state.transactions, state.decisions, state.transactionalIds])
      .reduce((sum, { memoryBytes }) => sum + memoryBytes, 0);
    assert.ok(used <= counted, `${used} bytes are used, and ${counted} are counted`);
  });
}
