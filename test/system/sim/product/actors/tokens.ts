import { createClient } from "@connectrpc/connect";
import type { Log } from "proglog";
import { EXIT } from "../../../../../src/base/command-errors.ts";
import { LEVELS } from "../../../../../src/base/features.ts";
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { Action } from "../../../../../src/gen/proglog/v1/access_service_pb.ts";
import { TransactionService } from "../../../../../src/gen/proglog/v1/transaction_service_pb.ts";
import { FETCH } from "../../../../../src/kafka/gen/messages.ts";
import type { ActorContext, Feature } from "../actor-context.ts";
import type { Host, PlainResponse } from "../cluster.ts";
import { collect } from "../collect.ts";
import { proglog } from "../command-line.ts";
import { fromClient } from "../history.ts";
import { codeOf, KafkaClient } from "../kafka/client.ts";
import { PRODUCE_BY_NAME, produceOnce } from "../kafka/produce.ts";
import { KEYS, STANDING_TOPICS } from "../topics.ts";
import { GROUP } from "./groups.ts";

const { PRODUCE, CONSUME, MANAGE, READ, APPEND, WORK, DELETE } = Action;

/** The key that a narrow grant covers most often. */
const OWN_KEY = "a";

/** A revocation takes effect within a second, or on a server without a majority after 10 seconds more. */
export const revocationUs = ({ cluster }: ActorContext) =>
  cluster.machines.length === 1 ? 1e6 : 11e6;

interface Grant {
  readonly actions: Action[];
  /** A name, or a prefix and `*`. */
  readonly topic: string;
  readonly key?: string;
  readonly group?: string;
}

/** The holder of a token. */
interface Holder {
  readonly name: string;
  readonly secret: string;
  readonly grants: readonly Grant[];
  readonly host: Host;
  readonly log: Log;
  readonly services: ServerConnection;
  /** Its connections stay open when the token is revoked. */
  readonly kafka: KafkaClient;
  /** Its tickets, by the path of the stream. */
  readonly tickets: Map<string, string>;
  /** When its creation was requested, and when it was acknowledged. */
  readonly creationUs: readonly [number, number];
  /** Its revocation has been requested, so servers may refuse it. */
  isRevoking: boolean;
  /** From this time on every server must refuse the token. */
  refusedFromUs: number;
}

interface Operation {
  readonly needs: Action;
  /** The action that is enough too, if it is granted on the key or the group of the operation. */
  readonly narrow?: Action;
  /** It uses one key, and not the whole topic. */
  readonly isKeyed?: boolean;
  /** It would disturb other actors, so it is tried only where it must be refused. */
  readonly isHarmful?: boolean;
  /** @returns an {@link Unsuccessful}, or throws the call's error, when it has not succeeded */
  call(
    world: ActorContext,
    holder: Holder,
    topic: string,
    isAllowed: boolean,
    key: string,
  ): Promise<unknown>;
}

/** The failure of an operation that does not throw. */
export class Unsuccessful {
  /** The server has refused the caller. */
  readonly isDenied: boolean;

  constructor(isDenied: boolean) {
    this.isDenied = isDenied;
  }
}

export const DENIALS: readonly unknown[] = ["ACCESS_DENIED", "CREDENTIALS_INVALID"];

export function failureOf(response: PlainResponse | undefined): Unsuccessful | undefined {
  if (response !== undefined && response.status < 300) return undefined;
  return new Unsuccessful(response?.status === 401 || response?.status === 403);
}

/** Sends a Kafka request to the servers in turn, until one leads the partition. @param send returns the error code */
export async function atKafkaLeader(
  { kafka }: Pick<Holder, "kafka">,
  send: (address: string) => Promise<string | undefined>,
): Promise<Unsuccessful | undefined> {
  kafka.isRejected = false;
  for (const { address } of kafka.world.cluster.machines) {
    const code = await send(address);
    if (code === "NONE") return undefined;
    if (code !== "NOT_LEADER_OR_FOLLOWER")
      return new Unsuccessful(code === "TOPIC_AUTHORIZATION_FAILED" || kafka.isRejected);
  }
  return new Unsuccessful(false);
}

const OPERATIONS: Readonly<Record<string, Operation>> = {
  append: {
    needs: PRODUCE,
    narrow: APPEND,
    async call({ ledger }, { services }, topic, isAllowed) {
      const sent = ledger.add(topic);
      if (!isAllowed) ledger.refuse(sent);
      const { firstOffset, partition } = await services.log.produce({
        topic,
        records: [{ value: Buffer.from(sent.id) }],
      });
      ledger.acknowledge(sent, Number(firstOffset), partition);
    },
  },
  "append to a key": {
    needs: PRODUCE,
    narrow: APPEND,
    isKeyed: true,
    // The client uses a producer, which a narrow caller owns.
    async call({ ledger }, { log }, topic, isAllowed, key) {
      const sent = ledger.add(topic, key);
      if (!isAllowed) ledger.refuse(sent);
      const { offset, partition } = await log.topic(topic).append({ key, value: sent.id });
      ledger.acknowledge(sent, offset, partition);
    },
  },
  "delete a key": {
    needs: DELETE,
    isKeyed: true,
    isHarmful: true,
    call: (_, { services }, topic, _isAllowed, key) =>
      services.log.produce({ topic, records: [{ key: Buffer.from(key), deletion: true }] }),
  },
  "delete a stream": {
    needs: DELETE,
    isKeyed: true,
    isHarmful: true,
    async call(world, { host, secret }, topic, _isAllowed, key) {
      const url = `${world.pick(host.urls)}/streams/${topic}/${encodeURIComponent(key)}`;
      return failureOf(await host.request(url, secret, { method: "DELETE" }));
    },
  },
  "append over HTTP": {
    needs: PRODUCE,
    narrow: APPEND,
    async call(world, { host, secret }, topic, isAllowed) {
      const sent = world.ledger.add(topic);
      if (!isAllowed) world.ledger.refuse(sent);
      const url = `${world.pick(host.urls)}/streams/${topic}`;
      const response = await host.request(url, secret, { method: "POST", body: sent.id });
      return failureOf(response) ?? world.ledger.acknowledge(sent);
    },
  },
  "produce with Kafka's protocol": {
    needs: PRODUCE,
    narrow: APPEND,
    isKeyed: true,
    call({ ledger, witness }, holder, name, isAllowed, key) {
      const sent = ledger.add(name, key);
      if (!isAllowed) ledger.refuse(sent);
      const index = witness.usableNamed(name).find((one) => one.mayHold(key))?.partition ?? 0;
      return atKafkaLeader(holder, (address) =>
        produceOnce(holder.kafka, address, { name, index }, [sent], { version: PRODUCE_BY_NAME }),
      );
    },
  },
  "commit a transaction": {
    needs: PRODUCE,
    isHarmful: true,
    call({ ledger }, { services: { transport, callOptions } }, topic) {
      const sent = ledger.add(topic);
      ledger.refuse(sent);
      const appends = [{ topic, records: [{ value: Buffer.from(sent.id) }] }];
      return createClient(TransactionService, transport).commit(
        { id: sent.id, appends },
        callOptions,
      );
    },
  },
  "fetch with Kafka's protocol": {
    needs: CONSUME,
    narrow: READ,
    call({ witness }, holder, topic) {
      const fetchOffset = witness.usableNamed(topic)[0]?.now.firstOffset;
      const topics = [{ topic, partitions: [{ fetchOffset, partitionMaxBytes: 1 }] }];
      return atKafkaLeader(holder, async (address) => {
        const response = await holder.kafka.call(address, FETCH, { topics }, { version: 12 });
        const result = response?.responses[0]?.partitions[0];
        return result && codeOf(result);
      });
    },
  },
  read: {
    needs: CONSUME,
    narrow: READ,
    call: (_, { log }, topic) => collect(log.topic(topic).read({ from: -1 })),
  },
  "read by key": {
    needs: CONSUME,
    narrow: READ,
    isKeyed: true,
    call: (_, { log }, topic, _isAllowed, key) => log.topic(topic).latest([key]),
  },
  "read over HTTP": {
    needs: CONSUME,
    narrow: READ,
    isKeyed: true,
    async call(world, { host, secret }, topic, _isAllowed, key) {
      const url = `${world.pick(host.urls)}/streams/${topic}/${key}`;
      return failureOf(await host.request(url, secret));
    },
  },
  "read with a ticket": {
    needs: CONSUME,
    narrow: READ,
    isKeyed: true,
    async call(world, { host, services, tickets }, topic, _isAllowed, key) {
      // An earlier ticket may be from a server that has crashed since, and its token may have been revoked.
      const earlier = tickets.get(`${topic}/${key}`);
      const request = { topic, key, ttl: { seconds: 3_600n } };
      const ticket = earlier ?? (await services.access.createTicket(request)).ticket;
      tickets.set(`${topic}/${key}`, ticket);
      const url = `${world.pick(host.urls)}/streams/${topic}/${key}?ticket=${ticket}`;
      return failureOf(await host.request(url, ""));
    },
  },
  "receive from a group": {
    needs: CONSUME,
    narrow: WORK,
    isHarmful: true,
    call: (_, { services, name }, topic) =>
      services.groups.receive({ topic, group: GROUP, member: name }),
  },
  "back up": {
    needs: CONSUME,
    async call(world, { host, secret, name }, topic) {
      const words = ["backup", `/${name}`, topic];
      const { exitCode } = await proglog(world, host, words, { token: secret });
      return exitCode === EXIT.fine ? undefined : new Unsuccessful(exitCode === EXIT.notAllowed);
    },
  },
  trim: { needs: MANAGE, call: (_, { services }, topic) => services.topics.trimTopic({ topic }) },
  delete: {
    needs: MANAGE,
    isHarmful: true,
    call: (_, { services }, topic) => services.topics.deleteTopic({ topic }),
  },
};

/** Creates and revokes tokens with grants on some topics, keys or groups. Their holders try every operation on every topic. */
export const TOKENS: Feature = {
  counts: [
    ...["token created", "token revoked", "revoked token refused", "record followed with a token"],
    ...[
      "narrow token allowed",
      "narrow token refused another key",
      "narrow token allowed on a partitioned topic",
    ],
    ...Object.keys(OPERATIONS).map((name) => `token may not ${name}`),
    ...Object.entries(OPERATIONS).flatMap(([name, { isHarmful }]) =>
      isHarmful ? [] : [`token may ${name}`],
    ),
  ],
  create(world) {
    const admin = world.cluster.addHost("security").services(world.cluster.administratorToken);
    const host = world.cluster.addHost("guest");
    const holders: Holder[] = [];
    let tokenCount = 0;

    /** @returns the secret */
    const createToken = async (grants: Grant[]) => {
      tokenCount += 1;
      const name = `token-${tokenCount}`;
      const { value } = await world.attempt(() => admin.access.createToken({ name, grants }));
      return value && { name, secret: value.secret };
    };

    const randomGrants = () =>
      Array.from({ length: world.integer(1, 3) }, () => ({
        ...world.pick<Omit<Grant, "topic">>([
          ...[PRODUCE, CONSUME, CONSUME, MANAGE, READ, APPEND].map((one) => ({ actions: [one] })),
          { actions: [READ, APPEND], key: world.pick([OWN_KEY, `${OWN_KEY}*`, `${OWN_KEY}/*`]) },
          { actions: [PRODUCE, DELETE] },
          { actions: [APPEND, DELETE], key: OWN_KEY },
          { actions: [WORK], group: world.pick([GROUP, `${GROUP}-*`]) },
        ]),
        topic: world.pick([...STANDING_TOPICS, "acc*", "c*"]),
      }));

    const addHolder = async (requested: Grant[]) => {
      const { value: status } = await world.attempt(() => admin.cluster.getStatus({}));
      const requestedUs = world.nowUs;
      const token = await createToken(requested);
      if (token === undefined) return;
      // A token with `produce` may delete if it is older than the upgrade, or may be.
      const isOlder = (status?.featureLevel ?? 0) < LEVELS.deleteAction;
      const grants = requested.map((one) =>
        isOlder && one.actions.includes(PRODUCE)
          ? { ...one, actions: [...one.actions, DELETE] }
          : one,
      );
      const clients = {
        host,
        log: host.connect(token.secret),
        services: host.services(token.secret),
        kafka: new KafkaClient(world, host, token.secret),
      };
      const holder = {
        ...token,
        ...clients,
        grants,
        tickets: new Map(),
        creationUs: [requestedUs, world.nowUs] as const,
        isRevoking: false,
        refusedFromUs: Number.POSITIVE_INFINITY,
      };
      holders.push(holder);
      world.trace(`created ${token.name}`);
      world.count("token created");
      void follow(world, holder, world.pick(STANDING_TOPICS));
      void follow(
        world,
        holder,
        world.pick(STANDING_TOPICS.filter((name) => name.startsWith(grants[0]?.topic[0] ?? ""))),
      );
    };

    const revoke = async () => {
      const holder = holders.find(({ isRevoking }) => !isRevoking);
      if (holder === undefined) return;
      holder.isRevoking = true;
      await world.insist(`revoke ${holder.name}`, async () => {
        const { failure } = await world.attempt(() =>
          admin.access.revokeToken({ name: holder.name }),
        );
        return failure?.reason === "TOKEN_NOT_FOUND" ? undefined : failure?.message;
      });
      holder.refusedFromUs = world.nowUs + revocationUs(world);
      world.count("token revoked");
    };

    return {
      async prepare() {
        const grants = [...STANDING_TOPICS, "copy-*", "imported-*"].map((topic) => ({
          topic,
          actions: [PRODUCE, DELETE, CONSUME],
        }));
        await world.insist("create a token", async () => {
          const token = await createToken(grants);
          world.applicationToken = token?.secret ?? "";
          world.applicationName = token?.name ?? "";
          return world.applicationToken === "" ? "the call fails" : undefined;
        });
        await addHolder([{ topic: "acc*", actions: [PRODUCE, CONSUME, MANAGE] }]);
        await addHolder(
          STANDING_TOPICS.map((topic) => ({ topic, actions: [READ, APPEND], key: OWN_KEY })),
        );
      },
      async run() {
        await Promise.all([
          world.repeat(3_000, 10_000, () => addHolder(randomGrants())),
          world.repeat(8_000, 20_000, revoke),
          world.repeat(50, 500, async () => {
            if (holders.length > 0) await tryOperation(world, world.pick(holders));
          }),
        ]);
      },
    };
  },
};

function matches(pattern: string, name: string): boolean {
  return pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
}

/** @param key empty: the whole topic */
function isGranted(
  { grants }: Holder,
  { needs, narrow }: Pick<Operation, "needs" | "narrow">,
  name: string,
  key: string,
): boolean {
  return grants.some(({ actions, topic, key: keys = "*", group = "*" }) => {
    const hasAction = actions.some((action) => action === needs || action === narrow);
    return hasAction && matches(topic, name) && matches(keys, key) && matches(group, GROUP);
  });
}

/** A server that was cut off misses a new token for as long as it would miss a revocation. */
function mayBeUnknown(world: ActorContext, { creationUs: [fromUs, toUs] }: Holder): boolean {
  const { cluster, nowUs } = world;
  const wasCutOff = cluster.machines.some(({ address }) => cluster.wasIsolated(address, fromUs));
  return wasCutOff && nowUs < toUs + revocationUs(world);
}

async function tryOperation(world: ActorContext, holder: Holder): Promise<void> {
  const [name, operation] = world.pick(Object.entries(OPERATIONS));
  const key = operation.isKeyed ? world.pick([OWN_KEY, world.pick(KEYS)]) : "";
  const granted = STANDING_TOPICS.filter((one) => isGranted(holder, operation, one, key));
  const all = [...STANDING_TOPICS, ...world.witness.usable.map((one) => one.whole.name)];
  const topic = world.pick(granted.length > 0 && world.chance(0.5) ? granted : all);
  const isRevoked = world.nowUs > holder.refusedFromUs;
  const isAllowed = isGranted(holder, operation, topic, key) && !isRevoked;
  // Topics other than the standing ones are compared with their sources, so nobody may append to them.
  if (isAllowed && (operation.isHarmful === true || !granted.includes(topic))) return;
  const { value, failure } = await world.attempt(() =>
    operation.call(world, holder, topic, isAllowed, key),
  );
  const hasSucceeded = failure === undefined && !(value instanceof Unsuccessful);
  const isDenied =
    value instanceof Unsuccessful ? value.isDenied : DENIALS.includes(failure?.reason);
  const who = `${isRevoked ? "Revoked" : "The holder of"} ${holder.name} with ${JSON.stringify(holder.grants)}`;
  if (hasSucceeded && !isAllowed) world.report(`${who} could ${name}, on topic ${topic}`);
  if (hasSucceeded) world.count(`token may ${name}`);
  if (hasSucceeded && !isGranted(holder, { needs: operation.needs }, topic, key)) {
    world.count("narrow token allowed");
    if (world.witness.usableNamed(topic).length > 1)
      world.count("narrow token allowed on a partitioned topic");
  }
  if (isDenied && !isRevoked && isGranted(holder, operation, topic, OWN_KEY))
    world.count("narrow token refused another key");
  if (isDenied && !isAllowed)
    world.count(isRevoked ? "revoked token refused" : `token may not ${name}`);
  if (isDenied && isAllowed && !holder.isRevoking && !mayBeUnknown(world, holder)) {
    world.report(`${who} may not ${name}, on topic ${topic}`);
  }
}

/** A read that stays open gets nothing without the grant, and nothing that is appended after the revocation. */
async function follow(world: ActorContext, holder: Holder, topic: string): Promise<void> {
  const key = holder.grants[0]?.key === undefined ? {} : { key: OWN_KEY };
  await world.attempt(async () => {
    for await (const record of holder.log
      .topic(topic)
      .read({ from: "end", follow: true, ...key })) {
      const { time, offset } = record;
      const mayRead = isGranted(
        holder,
        { needs: CONSUME, narrow: READ },
        topic,
        fromClient(record).key,
      );
      if (!mayRead || time.getTime() * 1_000 > holder.refusedFromUs) {
        world.report(
          `${holder.name} follows topic ${topic} without the right, and got offset ${offset}`,
        );
      }
      world.count("record followed with a token");
    }
  });
}
