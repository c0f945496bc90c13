// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { PermanentError } from "proglog";
import { GroupsHandle } from "../../../src/topics/groups-handle.ts";
import { keysIn, NAMES, simulated } from "./partitioned-clients.ts";
import { replace } from "./product/process.ts";

test("a list of jobs is complete although reading all of its records outlasts a call", () =>
  simulated(
    1,
    1,
    async (world) => {
      const { topic, group } = NAMES;
      const keys = [0, 1].flatMap((partition) => keysIn(partition).slice(0, 20));
      for (const key of keys) await world.produce([key], key);
      await world.admin.createGroup("events", "g");
      world.work(() => Promise.reject(new PermanentError("rejected")));
      await world.sleep(5_000);
      await world.stopWorkers();

      const { readRecord } = GroupsHandle.prototype;
      const undo = replace(GroupsHandle.prototype, {
        async readRecord(this: GroupsHandle, offset: number) {
          await world.sleep(300);
          return await readRecord.call(this, offset);
        },
      });
      const letters = await world.admin.listDeadLetters(topic, group).finally(undo);
      assert.deepEqual(
        letters.map(({ record }) => record?.text()),
        keys,
      );
    },
    1,
  ));
