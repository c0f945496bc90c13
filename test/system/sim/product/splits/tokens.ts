import assert from "node:assert/strict";
import { Action } from "../../../../../src/gen/proglog/v1/access_service_pb.ts";
import { DENIALS, revocationUs, Unsuccessful } from "../actors/tokens.ts";
import { type Entry, fromClient } from "../history.ts";
import { KafkaClient } from "../kafka/client.ts";
import { atEachSplit, historiesOf, knownCountOf, partitionOf, readEntries } from "./histories.ts";
import { KEYED_OPERATIONS, type User, WHOLE_OPERATIONS } from "./token-operations.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const PREFIX = "tokens/";
const INDEXES = [0, 1, 2, 3, 4, 5];
const OPERATIONS = Object.entries({ ...KEYED_OPERATIONS, ...WHOLE_OPERATIONS });

const COUNTS = {
  allowed: "split: narrow token allowed in a child",
  denied: "split: narrow token refused in a child",
  revoked: "split: revoked token refused",
  followed: "split: tail of a narrow token compared",
};

/**
 * Two users have grants on their own keys from before the first split, and try every operation on all keys. One token is revoked during
 * a split. Their tails get exactly their own records, and none that is appended after the revocation.
 */
export const SPLIT_TOKENS = inEachSplitTopic(
  Object.values(COUNTS),
  (world, { name: topic, counts }) => {
    const { cluster } = world;
    const adminHost = cluster.addHost(`security-of-${topic}`);
    const admin = adminHost.services(cluster.administratorToken);
    const whole = adminHost.connect(cluster.administratorToken).topic(topic);
    const stop = new AbortController();
    const users: User[] = [];
    const followed = new Map<User, Entry[]>();
    /** How often each value may be stored. */
    const allowedCounts = new Map<string, readonly number[]>();

    const appendToAll = ({ prefix }: Pick<User, "prefix">) =>
      insistOn(world, `append to ${topic}`, () =>
        Promise.all(INDEXES.map((at) => whole.append({ key: `${prefix}${at}`, value: "any" }))),
      );

    const follow = async (user: User, entries: Entry[]) => {
      const options = { keyPrefix: user.prefix, follow: true, signal: stop.signal };
      try {
        const { failure } = await world.attempt(async () => {
          for await (const record of user.log.topic(topic).read(options)) {
            const entry = fromClient(record);
            const isAllowed =
              entry.key.startsWith(user.prefix) && entry.timeUs < user.refusedFromUs;
            assert.ok(isAllowed, `${user.name} follows ${entry.key} without the right`);
            entries.push(entry);
          }
        });
        assert.ok(user.isRevoking, `The tail of ${user.name} has ended: ${failure?.message}`);
      } catch (thrown) {
        if (!stop.signal.aborted) throw thrown;
      }
    };

    const addUser = async (shortName: string) => {
      const [name, prefix] = [`${shortName}-of-${topic}`, `${PREFIX}${shortName}/`];
      const grants = [
        { topic, actions: [Action.READ, Action.APPEND, Action.DELETE], key: `${prefix}*` },
      ];
      const { secret } = await admin.access.createToken({ name, grants });
      await appendToAll({ prefix });
      const host = cluster.addHost(name);
      const services = host.services(secret);
      const tickets: string[] = [];
      for (const at of INDEXES) {
        const request = { topic, key: `${prefix}${at}`, ttl: { seconds: 3_600n } };
        tickets.push((await services.access.createTicket(request)).ticket);
      }
      const clients = { log: host.connect(secret), kafka: new KafkaClient(world, host, secret) };
      const validity = { isRevoking: false, refusedFromUs: Number.POSITIVE_INFINITY };
      const user = { name, prefix, secret, host, services, tickets, ...clients, ...validity };
      const entries: Entry[] = [];
      users.push(user);
      followed.set(user, entries);
      world.spawn(follow(user, entries));
    };

    /** @returns why the call has neither succeeded nor been denied */
    const tryOperation = async (
      user: User,
      { prefix }: User,
      [name, operation] = world.pick(OPERATIONS),
    ) => {
      const index = world.pick(INDEXES);
      const key = `${prefix}${index}`;
      const isInChild = partitionOf(key, knownCountOf(world, topic)) >= (counts[0] ?? 1);
      const isRevoked = world.nowUs > user.refusedFromUs;
      const isAllowed = prefix === user.prefix && name in KEYED_OPERATIONS && !isRevoked;
      const values: string[] = [];
      const newValue = () => {
        const value = `${allowedCounts.size}`;
        allowedCounts.set(value, isAllowed ? [0, 1] : [0]);
        values.push(value);
        return value;
      };
      const call = { world, user, topic, prefix, index, key, newValue };
      const { value, failure } = await world.attempt(() => operation(call));
      const isDenied =
        value instanceof Unsuccessful ? value.isDenied : DENIALS.includes(failure?.reason);
      const what = `${user.name} tries to ${name} with the key ${key}`;
      if (isDenied) {
        assert.ok(!isAllowed || user.isRevoking, `${what}, and is denied: ${failure?.message}`);
        if (isRevoked) world.count(COUNTS.revoked);
        else if (isInChild && !isAllowed) world.count(COUNTS.denied);
        return undefined;
      }
      if (failure !== undefined || value instanceof Unsuccessful)
        return `${what}: ${failure?.message}`;
      assert.ok(isAllowed, `${what}, and succeeds without the right`);
      for (const one of values) allowedCounts.set(one, [1]);
      if (isInChild) world.count(COUNTS.allowed);
      return undefined;
    };

    const revoke = async (user: User) => {
      user.isRevoking = true;
      await world.insist(`revoke ${user.name}`, async () => {
        const { failure } = await world.attempt(() =>
          admin.access.revokeToken({ name: user.name }),
        );
        return failure?.reason === "TOKEN_NOT_FOUND" ? undefined : failure?.message;
      });
      user.refusedFromUs = world.nowUs + revocationUs(world);
    };
    const pair = () => [users[0] ?? assert.fail(), users[1] ?? assert.fail()] as const;

    return {
      async prepare() {
        for (const name of ["ann", "bob"]) await addUser(name);
      },
      async run() {
        const [, bob] = pair();
        const tryAny = async (user: User) =>
          void (await tryOperation(user, world.chance(0.7) ? user : world.pick(users)));
        await Promise.all([
          ...users.map((user) => world.repeat(100, 900, () => tryAny(user))),
          atEachSplit(world, topic, counts, async (count) => {
            if (count === counts.at(-1)) await world.sleep(0, 300).then(() => revoke(bob));
          }),
        ]);
      },
      async finish() {
        const [ann, bob] = pair();
        await world.sleep(Math.max(0, Math.ceil((bob.refusedFromUs - world.nowUs) / 1_000)) + 1);
        await appendToAll(bob);
        for (const operation of OPERATIONS)
          for (const [user, owner] of [
            [ann, ann],
            [ann, bob],
            [bob, bob],
          ] as const)
            await world.insist(`use ${user.name}`, () => tryOperation(user, owner, operation));
        const stored = await readEntries(world, whole, PREFIX);
        for (const [value, allowed] of allowedCounts) {
          const { length } = stored.filter(({ content }) => content === value);
          assert.ok(
            allowed.includes(length),
            `${topic} has a user's value ${value} ${length} times`,
          );
        }
        const [own, seen = []] = [
          stored.filter(({ key }) => key.startsWith(ann.prefix)),
          followed.get(ann),
        ];
        await world.insist(`follow ${ann.prefix} of ${topic}`, async () =>
          seen.length < own.length ? `${seen.length} of ${own.length}` : undefined,
        );
        stop.abort();
        assert.deepEqual(historiesOf(seen), historiesOf(own), `The tail of ${ann.name} differs`);
        world.count(COUNTS.followed);
      },
    };
  },
);
