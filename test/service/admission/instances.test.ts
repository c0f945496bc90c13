// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { type RequestBudgetName, usesOf } from "../../../src/base/budget-table.ts";
import { MIB } from "../../../src/base/units.ts";
import { UNDECIDED } from "../../../src/service/access/request-access.ts";
import { Admission } from "../../../src/service/admission/admission.ts";
import { DeadlineWatch } from "../../../src/service/admission/deadlines.ts";
import { type Entrance, RequestContext, type ServerContext } from "../../../src/service/context.ts";
import { REQUEST_LIMITS } from "../../../src/service/limits.ts";
import type { Origin } from "../../../src/service/origin.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";

// Several kinds of callers have their own instance of a budget. Each test fills one, and checks that only it holds calls up.

interface Kind {
  readonly isAnonymous?: true;
  readonly endUser?: string;
  readonly isForwarded?: true;
  readonly isHandshake?: true;
}

/** Asks for 1 MiB at one stage of a request. @returns whether it was there at once */
type Take = (context: RequestContext) => boolean;

const large: Take = (context) => context.reserveBody(MIB)?.isGranted === true;
const body: Take = (context) => context.received(MIB) === undefined;
const items: Take = (context) => context.items.reserve(MIB)?.catch(() => {}) === undefined;
const waiting: Take = (context) => items(context) && context.items.beginWaiting() === undefined;

const [isAnonymous, isForwarded, endUser] = [true, true, "ann"] as const;

const INSTANCES: readonly (readonly [RequestBudgetName, Kind, Take])[] = [
  ["large_requests", {}, large],
  ["forwarded_large_requests", { isForwarded }, large],
  ["anonymous_large_requests", { isAnonymous }, large],
  ["anonymous_forwarded_large_requests", { isAnonymous, isForwarded }, large],
  ["items", {}, items],
  ["forwarded_items", { isForwarded }, items],
  ["anonymous_items", { isAnonymous }, items],
  ["anonymous_forwarded_items", { isAnonymous, isForwarded }, items],
  ["end_user_items", { endUser }, items],
  ["end_user_forwarded_items", { endUser, isForwarded }, items],
  ["waiting_reads", {}, waiting],
  ["anonymous_waiting_reads", { isAnonymous }, waiting],
  ["end_user_waiting_reads", { endUser }, waiting],
  ["requests", {}, body],
  ["anonymous_requests", { isAnonymous }, body],
  ["unadmitted_requests", { isAnonymous, isHandshake: true }, body],
];

function start() {
  const clock = new SimClock();
  const { signal: draining } = new AbortController();
  const server = {
    clock,
    draining,
    deadlines: new DeadlineWatch(clock),
    limits: REQUEST_LIMITS,
  } as unknown as ServerContext;
  const admission = new Admission(server, undefined);
  const open: RequestContext[] = [];
  const enter = (kind: Kind) => {
    const entrance = { ...kind, stats: { activeCount: 0, ended() {} } } as unknown as Entrance;
    const origin = { ...kind, connection: {}, deadlineMs() {} } as unknown as Origin;
    const channel = { whenClosed() {}, read() {}, pause() {}, resume() {}, reset() {} };
    const context = new RequestContext(entrance, origin, channel, server);
    context.access = { ...UNDECIDED, ...kind };
    admission.enter(context);
    open.push(context);
    return context;
  };
  return { enter, memory: admission.memory, open };
}

for (const [name, kind, take] of INSTANCES) {
  test(`a full ${name} holds up only its own kind of caller`, () => {
    const { enter, memory, open } = start();
    const budget = memory[name];
    while (take(enter(kind))) assert.ok(open.length * MIB <= budget.bytesMax);
    assert.ok(budget.bytes >= budget.bytesMax / 2, JSON.stringify(usesOf(memory)));
    for (const [other, otherKind, otherTake] of INSTANCES)
      if (otherTake === take) assert.equal(take(enter(otherKind)), other !== name, other);
    for (const context of open) context.onClosed();
    assert.deepEqual([budget.bytes, budget.hasWaiting], [0, false]);
  });
}
