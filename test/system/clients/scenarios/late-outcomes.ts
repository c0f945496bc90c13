#!/usr/bin/env node
/** The command line, with a server whose transactions end late in every partition but that of their coordinator. */
import { setTimeout as pause } from "node:timers/promises";
import { PartitionCalls } from "../../../../src/cluster/transactions/partition-calls.ts";
import { STABLE_WAIT_MS } from "../../../../src/service/log/stable-offset.ts";

/** A read waits for less, so the libraries must also retry it. */
const DELAY_MS = 1.5 * STABLE_WAIT_MS;

const { call } = PartitionCalls.prototype;
Object.assign(PartitionCalls.prototype, {
  async call(this: PartitionCalls, ...values: Parameters<typeof call>) {
    const [partitionId, kind, request] = values;
    if (kind === "end" && "key" in request && request.key.coordinatorId !== partitionId)
      await pause(DELAY_MS);
    return await call.apply(this, values);
  },
});

await import("../../../../src/main.ts");
