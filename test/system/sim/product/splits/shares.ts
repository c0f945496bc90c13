import assert from "node:assert/strict";
import { partitionOfKey } from "../../../../../src/base/partitions.ts";
import type { Entry } from "../history.ts";
import { KafkaClient, type Place } from "../kafka/client.ts";
import { ShareMember } from "../kafka/share-member.ts";
import { inEachSplitTopic } from "./topics.ts";

const PREFIX = "shares/";
const KEYS = Array.from({ length: 8 }, (_, at) => `${PREFIX}${at}`);
const GROUP = "shares";

const COUNTS = {
  accepted: "split: record accepted by a share member",
  long: "split: share member held a record across a split",
};

interface Job {
  readonly key: string;
  isAcknowledged: boolean;
  isDone: boolean;
  /** The server has confirmed that it is done. */
  isAccepted: boolean;
}

/** A member of a Kafka share group. It gets every record in the order of its key, and none whose acceptance was confirmed. */
export const SPLIT_SHARES = inEachSplitTopic(
  Object.values(COUNTS),
  (world, { name, counts, timesMs }) => {
    const { administratorToken } = world.cluster;
    const host = world.cluster.addHost(`shares-of-${name}`);
    const topic = host.connect(administratorToken).topic(name);
    const { groups } = host.services(administratorToken);
    const names = { topic: name, group: GROUP };
    const jobs = new Map<string, Job>();

    const append = async () => {
      const job = {
        key: world.pick(KEYS),
        isAcknowledged: false,
        isDone: false,
        isAccepted: false,
      };
      const value = `${PREFIX}${jobs.size}`;
      jobs.set(value, job);
      const { failure } = await world.attempt(() => topic.append({ key: job.key, value }));
      job.isAcknowledged = failure === undefined;
    };
    const findOpen = (key?: string) =>
      [...jobs].find(
        ([, job]) => job.isAcknowledged && !job.isDone && job.key === (key ?? job.key),
      )?.[0];

    const handle = async ({ index }: Place, { key, content }: Entry, attempt: number) => {
      if (!key.startsWith(PREFIX)) return true;
      const job = jobs.get(content) ?? assert.fail(`${name} never had ${content}`);
      const what = `The share group of ${name} gets ${content}`;
      assert.ok(!job.isAccepted, `${what} after its acceptance`);
      const isIn = (count: number) => partitionOfKey(Buffer.from(key), count) === index;
      assert.ok(counts.some(isIn), `${what} from partition ${index}`);
      const order = [...jobs.keys()];
      const open = findOpen(key) ?? content;
      assert.ok(order.indexOf(open) >= order.indexOf(content), `${what} before ${open}`);
      const splitCount = timesMs.size;
      await world.sleep(0, world.chance(0.3) && !world.isEnding ? 2_000 : 20);
      if (timesMs.size > splitCount) world.count(COUNTS.long);
      if (attempt === 1 && world.chance(0.2)) return false;
      job.isDone = true;
      return true;
    };
    const client = new KafkaClient(world, host, administratorToken, [name]);
    const member = new ShareMember(client, GROUP, handle);
    member.onAccepted = ({ content }) => {
      const job = jobs.get(content);
      if (job === undefined) return;
      job.isAccepted = true;
      world.count(COUNTS.accepted);
    };

    return {
      async prepare() {
        const settings = { lease: { seconds: 5n }, retryDelay: { seconds: 1n }, maxAttempts: 100 };
        await world.insist(`create the share group of ${name}`, async () => {
          const { failure } = await world.attempt(() => groups.createGroup({ ...names, settings }));
          return failure?.reason === "GROUP_EXISTS" ? undefined : failure?.message;
        });
      },
      async run() {
        await Promise.all([
          world.repeat(100, 900, append),
          world.repeat(10, 300, () => member.step([name])),
        ]);
      },
      async finish() {
        await world.insist(`finish the share group of ${name}`, async () => {
          await member.step([name]);
          const open = findOpen();
          if (open !== undefined) return `${open} is not done`;
          const status = (await world.attempt(() => groups.getGroup(names))).value?.group?.status;
          return status?.lagRecords === 0n ? undefined : `the lag is ${status?.lagRecords}`;
        });
        client.close();
      },
    };
  },
  ({ isForKafka }) => isForKafka,
);
