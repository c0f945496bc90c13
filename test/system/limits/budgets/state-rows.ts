import assert from "node:assert/strict";
import { Code } from "@connectrpc/connect";
import { encodeText } from "../../../../src/base/bytes.ts";
import { KIB } from "../../../../src/base/units.ts";
import { AccessService, Action } from "../../../../src/gen/proglog/v1/access_service_pb.ts";
import {
  GroupService,
  JobState,
  Outcome,
} from "../../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../../../../src/gen/proglog/v1/transaction_service_pb.ts";
import { startProducer } from "../../../kafka/support/transactions.ts";
import { type Row, refusalOf, type Stage } from "./row.ts";

const node = { clientStateBytesMax: 32 * KIB };

/** A consumer group with one running job. Every job has its own key. */
async function startQueue({ rpc }: Stage, topic: string, maxAsideRecords?: number) {
  const [groups, log] = [rpc(GroupService), rpc(LogService)];
  const names = { topic, group: "g" };
  const settings = { lease: { seconds: 3_600n }, ...(maxAsideRecords && { maxAsideRecords }) };
  await groups.createGroup({ ...names, settings });
  let keyCount = 0;
  const append = async (length: number) => {
    const records = Array.from({ length }, (_, at) => ({ key: encodeText(`${keyCount + at}`) }));
    keyCount += length;
    return (await log.produce({ topic, records })).firstOffset;
  };
  /** Appends and receives jobs. @returns a function that settles them */
  const take = async (member: string, count: number) => {
    await append(count);
    const request = { ...names, member, maxRecords: count, wait: { seconds: 60n } };
    const { deliveryId, records } = await groups.receive(request);
    const offsets = records.map(({ record }) => record?.offset ?? assert.fail());
    assert.notEqual(offsets.length, 0);
    return (outcome: Outcome) =>
      groups.settle({ ...names, member, settlements: [{ deliveryId, offsets, outcome }] });
  };
  const settleRunning = await take("running", 1);
  return {
    cancel: async () => groups.cancelJob({ ...names, offset: await append(1) }),
    work: async (count: number, outcome: Outcome) => (await take("worker", count))(outcome),
    retryDead: () => groups.retryAside(names),
    async finishRunning() {
      await settleRunning(Outcome.DONE);
      assert.equal((await groups.getJob({ ...names, offset: 0n })).job?.state, JobState.DONE);
    },
  };
}

function deadLetters(maxAsideRecords?: number): Row["begin"] {
  return async (stage) => {
    const queue = await startQueue(stage, "t", maxAsideRecords);
    return {
      add: () => refusalOf(queue.work(500, Outcome.SET_ASIDE), Code.FailedPrecondition),
      async other() {
        const other = await startQueue(stage, "other");
        for (const outcome of [Outcome.SET_ASIDE, Outcome.DONE]) await other.work(500, outcome);
      },
      finish: () => queue.finishRunning().then(queue.retryDead),
    };
  };
}

export const STATE_ROWS: readonly Row[] = [
  {
    name: "pending changes of jobs",
    covers: ["job_changes", "JOB_CHANGES_FULL"],
    node,
    limit: /--memory-limit allows only \d+ canceled or postponed jobs/,
    async begin(stage) {
      const queue = await startQueue(stage, "t");
      return {
        add: () => refusalOf(queue.cancel()),
        other: async () => (await startQueue(stage, "other")).cancel(),
        finish: () => queue.finishRunning().then(() => queue.work(100, Outcome.DONE)),
      };
    },
  },
  {
    name: "memory for dead letters that block keys",
    covers: ["deadLetterBytesMax", "dead_letters"],
    node: { deadLetterBytesMax: 64 * KIB },
    limit: /limit of dead letters.*--memory-limit/,
    begin: deadLetters(),
  },
  {
    name: "dead letters of a consumer group",
    covers: [],
    limit: /limit of dead letters.*max_aside_records/,
    begin: deadLetters(600),
  },
  {
    name: "schedules",
    covers: ["schedules", "SCHEDULE_LIMIT"],
    node,
    limit: /memory for schedules.*--memory-limit/,
    async begin({ rpc }) {
      const groups = rpc(GroupService);
      const register = (topic: string, name: string) =>
        groups.registerSchedule({ topic, name, cron: "* * * * *", timeZone: "UTC" });
      return {
        add: (index) => refusalOf(register("t", `s${index}`)),
        other: () => register("other", "s"),
        async finish() {
          await register("t", "s0");
          for (const name of ["s0", "s1"]) await groups.deleteSchedule({ topic: "t", name });
        },
      };
    },
  },
  {
    name: "IDs of retried commits",
    covers: ["commit_ids"],
    node,
    limit: /limit of \d+ .*retried/,
    async begin({ read, rpc }) {
      const transactions = rpc(TransactionService);
      const commit = (topic: string, id: string, isRetry = true) => {
        const appends = [{ topic, records: [{ value: encodeText(id) }] }];
        return transactions.commit({ id, appends, ...(isRetry && { retryAge: {} }) });
      };
      return {
        add: (index) => refusalOf(commit("t", `id-${index}`)),
        other: () => commit("other", "other"),
        async finish() {
          await commit("t", "id-0");
          await commit("t", "first-attempt", false);
          const values = await read("t");
          assert.deepEqual([values.lastIndexOf("id-0"), values.at(-1)], [0, "first-attempt"]);
        },
        staysFull: true,
      };
    },
  },
  {
    name: "topics",
    covers: ["TOPIC_LIMIT"],
    flags: { "topics-max": "6" },
    limit: /limit of 6 topics/,
    async begin({ client, rpc }) {
      const topics = rpc(TopicService);
      return {
        add: (index) => refusalOf(topics.createTopic({ topic: `t${index}` })),
        async finish() {
          // The first transactional producer needs a hidden topic.
          await startProducer(client, "first");
          for (const topic of ["t0", "t1"]) await topics.deleteTopic({ topic });
        },
      };
    },
  },
  {
    name: "grants of a caller",
    covers: ["ACCESS_LIMIT"],
    limit: /limit of 100 grants/,
    async begin({ rpc, token }) {
      const access = rpc(AccessService);
      const grantOf = (index: number) => ({
        name: "anonymous",
        grants: [{ actions: [Action.CONSUME], topic: `t${index}` }],
      });
      return {
        add: (index) => refusalOf(access.grantAccess(grantOf(index))),
        other: () => token("other"),
        finish: () => access.revokeAccess(grantOf(0)),
      };
    },
  },
];
