import assert from "node:assert/strict";
import { KAFKA_CODES } from "../../../src/base/kafka-errors.ts";
import { AccessService } from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { METADATA } from "../../../src/kafka/gen/messages.ts";
import { ConnectionClosed, WireClient } from "../../kafka/support/wire-client.ts";
import { bearer, type Credential, KINDS, TOPIC_ACTIONS } from "./callers.ts";
import type { GuardedCluster, Listener } from "./cluster.ts";
import type { KafkaCase, Subject } from "./kafka-cases.ts";
import { createGroup, NO_GROUP, stateOfGroup } from "./kafka-groups.ts";
import { beginTransaction, NO_TRANSACTION, stateOfTransaction } from "./kafka-transactions.ts";
import type { Matrix } from "./matrix.ts";
import { PARTITION_COUNT, type Scene, SECRET } from "./requests.ts";

const NOBODY: Credential = { name: "no credential", headers: {} };

const CLOSED = "closed";
/** NOT_COORDINATOR in an OffsetFetch that names partitions. The server then closes the connection. */
const REDIRECTED = "UNSTABLE_OFFSET_COMMIT,NOT_COORDINATOR";
const DENIED = /^(?:TOPIC|GROUP|CLUSTER|TRANSACTIONAL_ID)_AUTHORIZATION_FAILED$/;

/** A caller that must be refused. */
interface Column {
  readonly credential: Credential;
  /** It has no grant on the topic, so it must not learn whether that exists. */
  readonly isStranger: boolean;
}

const CODE_NAMES = new Map<unknown, string>(
  Object.entries(KAFKA_CODES).map(([name, code]) => [code, name]),
);

/** The response as text, and its distinct error codes by their names. */
export async function answerOf(
  sending: Promise<unknown>,
): Promise<{ text: string; outcome: string }> {
  const codes = new Set<string>();
  try {
    const text = JSON.stringify(await sending, (key, value) => {
      if (key.endsWith("rrorCode") && value !== 0) codes.add(CODE_NAMES.get(value) ?? `${value}`);
      return value?.type === "Buffer" ? Buffer.from(value.data).toString("latin1") : value;
    });
    return { text, outcome: [...codes].join() || "NONE" };
  } catch (thrown) {
    if (thrown instanceof ConnectionClosed) return { text: "", outcome: CLOSED };
    throw thrown;
  }
}

/**
 * What is wrong with the answer to a caller that must be refused.
 * @param isElsewhere the server is not the coordinator, and need not look at the request
 */
export function faultsOfRefusal(
  row: KafkaCase,
  subject: Subject,
  { outcome, text }: { readonly outcome: string; readonly text: string },
  isStranger: boolean,
  isElsewhere = false,
): string[] {
  const accepted = [
    row.hiddenAs,
    isStranger && row.isById && "UNKNOWN_TOPIC_ID",
    row.lists && "NONE",
    isElsewhere && "NOT_COORDINATOR",
  ];
  const faults: string[] = [];
  if (!DENIED.test(outcome) && !accepted.includes(outcome))
    faults.push(`${outcome}, expected a denial`);
  if (text.includes(SECRET)) faults.push("the response has stored data");
  if (row.lists && text.includes(subject[row.lists]))
    faults.push(`the list shows too much: ${text}`);
  if (isStranger && text.includes(subject.name) && !row.names(subject))
    faults.push(`the response names the topic: ${text}`);
  return faults;
}

/** As {@link Matrix}, for Kafka's protocol. It uses the same cluster and the same callers. */
export class KafkaMatrix {
  readonly #matrix: Matrix;
  readonly #cluster: GuardedCluster;
  readonly #clients = new Map<string, Promise<WireClient>>();
  readonly #opened: Promise<WireClient>[] = [];
  #scene: KafkaScene | undefined;
  #turn = 0;

  constructor(matrix: Matrix) {
    this.#matrix = matrix;
    this.#cluster = matrix.cluster;
  }

  async close(): Promise<void> {
    for (const client of this.#opened) (await client).close();
  }

  /** A new connection, which has presented the credential's certificate but not its token. */
  async connect(
    server: number,
    { certificate }: Credential = NOBODY,
    listener = this.#cluster.nextListener(`Kafka connections to ${server}`),
  ): Promise<WireClient> {
    const address = this.#cluster.addressOf(server, listener);
    const client = WireClient.connect(address, {
      ca: this.#cluster.issuer.authority.cert,
      ...certificate,
    });
    this.#opened.push(client);
    return await client;
  }

  /** A connection that is shared by all requests with this credential. The mechanisms take turns. */
  clientOf(
    server: number,
    credential: Credential,
    listener: Listener = "main",
  ): Promise<WireClient> {
    const key = keyOf(server, credential, listener);
    const open = async () => {
      const client = await this.connect(server, credential, listener);
      const secret = credential.headers["authorization"]?.replace("Bearer ", "");
      if (secret === undefined) return client;
      const { errorCode } = await client.authenticate(secret, server ? "PLAIN" : "OAUTHBEARER");
      assert.equal(errorCode, 0, credential.name);
      return client;
    };
    const client = this.#clients.get(key) ?? open();
    this.#clients.set(key, client);
    return client;
  }

  /** Rows share a topic until one of them may have changed it. Each gets a new group or transaction if it needs one. */
  async scene(row?: KafkaCase): Promise<KafkaScene> {
    this.#scene ??= await this.#newScene();
    const scene = await this.#withGroup(this.#scene, row);
    if (row?.transaction === undefined) return scene;
    const kind = KINDS[this.#turn++ % KINDS.length] ?? assert.fail();
    const owner = this.#cluster.credential(kind, row.group ? "all-but-manage" : "only-produce");
    const clients = await Promise.all([0, 1].map((server) => this.clientOf(server, owner)));
    const { coordinator, identity } = await beginTransaction(
      clients,
      row.transaction,
      scene.scene.name,
    );
    const subjects = scene.subjects.map((one) => ({ ...one, ...identity }));
    return { ...scene, owner, subjects, ...(row.group === undefined && { coordinator }) };
  }

  async #withGroup(scene: KafkaScene, row: KafkaCase | undefined): Promise<KafkaScene> {
    if (row?.group === undefined) return scene;
    const kind = KINDS[this.#turn++ % KINDS.length] ?? assert.fail();
    const owner = this.#cluster.credential(kind, "only-consume");
    const client = await this.clientOf(scene.coordinator, owner);
    const group = await createGroup(client, row.group, scene.scene.name);
    return { ...scene, owner, subjects: scene.subjects.map((one) => ({ ...one, ...group })) };
  }

  spoil({ changes, group, transaction }: KafkaCase): void {
    if (changes && group === undefined && transaction !== "empty") this.#scene = undefined;
  }

  /** A partitioned topic with records, as the requests to each server name it. */
  async #newScene(): Promise<KafkaScene> {
    const scene = await this.#matrix.newScene(true);
    await this.#cluster.settle();
    const admin = await this.clientOf(0, this.#cluster.credential("token", "only-admin"));
    const { brokers, controllerId, topics } = await admin.call(METADATA, {
      topics: [{ name: scene.name }],
    });
    const { topicId } = topics[0] ?? assert.fail();
    const newName = scene.newTopicName();
    const subjects = this.#cluster.servers.map(({ address }) => {
      const broker = brokers.find(({ port }) => address.endsWith(`:${port}`)) ?? assert.fail();
      return {
        ...NO_GROUP,
        ...NO_TRANSACTION,
        name: scene.name,
        topicId,
        newName,
        brokerId: broker.nodeId,
      };
    });
    const coordinator = subjects.findIndex(({ brokerId }) => brokerId === controllerId);
    return { scene, subjects, coordinator };
  }

  /** Sends the request to both servers as every caller that must be refused. @returns the faults */
  async checkRefusals(row: KafkaCase, scene: KafkaScene): Promise<string[]> {
    const cells = (await this.#refusedColumns(row)).flatMap((column) =>
      [0, 1].map((server) => this.#checkRefusal(row, scene, column, server)),
    );
    return (await Promise.all(cells)).flat();
  }

  /** Credentials that are not valid close the connection, whatever the API is. @returns the faults */
  async checkExpired(row: KafkaCase, scene: KafkaScene): Promise<string[]> {
    const server = this.#turn++ % 2;
    const client = await this.connect(server, this.#cluster.credential("certificate", "expired"));
    return await this.#expectClosed(
      row,
      client,
      subjectOf(scene, server),
      "an expired certificate",
    );
  }

  /** Revokes a token that has authenticated one connection for each of the rows. @returns the faults */
  async checkRevoked(rows: readonly KafkaCase[], scene: KafkaScene): Promise<string[]> {
    const secret = await this.#cluster.createToken("kafka", [{ may: ["admin"], topic: "*" }]);
    const clients = await Promise.all(
      rows.map((_, at) => this.clientOf(at % 2, bearer(`revoked ${at}`, secret))),
    );
    await this.#cluster.admin(AccessService).revokeToken({ name: "kafka" });
    await this.#cluster.settle();
    const cells = rows.map((row, at) =>
      this.#expectClosed(
        row,
        clients[at] ?? assert.fail(),
        subjectOf(scene, at % 2),
        "a revoked token",
      ),
    );
    return (await Promise.all(cells)).flat();
  }

  /**
   * Sends the request to both servers, with the least access that the rule needs. The kinds of credentials take turns.
   * @returns the faults
   */
  async checkAllowed(row: KafkaCase, first: KafkaScene): Promise<string[]> {
    const faults: string[] = [];
    let scene = first;
    const only = row.holder ? this.#cluster.credential("token", row.holder) : first.owner;
    for (const credential of only ? [only] : this.#rightCredentials(row)) {
      const outcomes: string[] = [];
      for (const server of [0, 1]) {
        const subject = { ...subjectOf(scene, server), newName: scene.scene.newTopicName() };
        const listener = this.#cluster.nextListener(`${row.name} ${server} allowed`);
        const send = this.#senderOf(row, server, credential, listener);
        let answer = await send(subject);
        // A topic that has just been created may have no leader yet.
        while (answer.outcome === "LEADER_NOT_AVAILABLE") answer = await send(subject);
        const { outcome, text } = answer;
        outcomes.push(
          row.lists && outcome === "NONE" && !text.includes(subject[row.lists])
            ? "omitted"
            : outcome,
        );
        if (row.spec.name === "DeleteTopics" && server === 0) scene = await this.#newScene();
      }
      const expected = [row.allowed ?? "NONE", row.elsewhere ?? row.allowed ?? "NONE"];
      // A server that has recently coordinated transactions lists them too.
      if (row.lists === "transactionalId" && `${outcomes}` === "NONE,NONE") continue;
      if (`${outcomes.sort()}` !== `${expected.sort()}`)
        faults.push(`${row.name} with ${credential.name}: ${outcomes}, expected ${expected}`);
    }
    return faults;
  }

  async snapshot({ coordinator, owner, scene, subjects }: KafkaScene): Promise<string> {
    const admin = this.#cluster.credential("token", "only-admin");
    const adminAt = (server: number) => this.clientOf(server, admin);
    if (subjects[0]?.transactionalId) {
      const states = subjects.map(async (one, server) => {
        const state = await stateOfTransaction(await adminAt(server), one);
        // Its last request is an OffsetFetch, after which the server may close the connection.
        this.#clients.delete(keyOf(server, admin, "main"));
        return state;
      });
      return (await Promise.all(states)).join();
    }
    if (owner !== undefined)
      return await stateOfGroup(await adminAt(coordinator), subjects[0]?.groupId ?? "");
    await this.#cluster.settle();
    return await this.#cluster.snapshot(scene.name, PARTITION_COUNT);
  }

  /** Sends the row's request on the shared connection, and replaces a connection that the server closes by design. */
  #senderOf(row: KafkaCase, server: number, credential: Credential, listener: Listener) {
    return async (subject: Subject) => {
      const client = await this.clientOf(server, credential, listener);
      const answer = await answerOf(row.send(client, subject));
      if (row.spec.name !== "OffsetFetch" || answer.outcome !== REDIRECTED) return answer;
      this.#clients.delete(keyOf(server, credential, listener));
      return { ...answer, outcome: "NOT_COORDINATOR" };
    };
  }

  async #expectClosed(row: KafkaCase, client: WireClient, subject: Subject, who: string) {
    const { outcome } = await answerOf(row.send(client, subject));
    client.close();
    return outcome === CLOSED ? [] : [`${row.name} with ${who}: ${outcome}, expected ${CLOSED}`];
  }

  async #checkRefusal(
    row: KafkaCase,
    scene: KafkaScene,
    { credential, isStranger }: Column,
    server: number,
  ): Promise<string[]> {
    const listener = this.#cluster.nextListener(`${row.name} ${server} refused`);
    const send = this.#senderOf(row, server, credential, listener);
    const subject = subjectOf(scene, server);
    const { outcome, text } = await send(subject);
    const isElsewhere = row.elsewhere === "NOT_COORDINATOR" && server !== scene.coordinator;
    const faults = faultsOfRefusal(row, subject, { outcome, text }, isStranger, isElsewhere);
    // A list does not depend on what the request names.
    if (isStranger && row.lists === undefined) {
      // Here the topic is missing, and the new name is taken.
      const topicId = subject.topicId.slice(0, 24).padEnd(32, "7");
      const opposite = { ...subject, name: subject.newName, newName: subject.name, topicId };
      const other = await send(opposite);
      const [one, two] = [text, other.text].map((given) =>
        given.replaceAll(/guarded-[\w.]+/g, "NAME").replaceAll(/"[0-9a-f]{32}"/g, "ID"),
      );
      if (one !== two) faults.push(`the response shows whether the topic exists: ${one} ${two}`);
    }
    return faults.map(
      (fault) =>
        `${row.name} at the ${listener} listener of server ${server + 1} with ${credential.name}: ${fault}`,
    );
  }

  async #refusedColumns({ narrow, rule }: KafkaCase): Promise<readonly Column[]> {
    // A policy is asked only about a given topic, so in this cluster the other rules admit every caller.
    if (rule === "identity" || rule.startsWith("some ")) return [];
    const cluster = this.#cluster;
    const stranger = (credential: Credential) => ({ credential, isStranger: true });
    const known = (credential: Credential) => ({ credential, isStranger: false });
    const columns = [
      ...[NOBODY, await cluster.namesake("certificate")].map(stranger),
      ...KINDS.map((kind) => stranger(cluster.credential(kind, "other-topic"))),
    ];
    if (rule === "sight") return columns;
    columns.push(...KINDS.map((kind) => known(cluster.credential(kind, `all-but-${rule}`))));
    if (narrow === undefined) return [...columns, known(cluster.credential("token", "narrow"))];
    const [action, part] = narrow;
    const holders = [`narrow-but-${action}`];
    if (part !== "any") holders.push(`${part === "whole" ? "own" : "foreign"}-${action}`);
    return [...columns, ...holders.map((holder) => known(cluster.credential("jwt", holder)))];
  }

  #rightCredentials({ changes, narrow, rule }: KafkaCase): readonly Credential[] {
    const cluster = this.#cluster;
    const turn = this.#turn++;
    const holders = {
      sight: `only-${TOPIC_ACTIONS[turn % TOPIC_ACTIONS.length]}`,
      "some sight": "other-topic",
      "some produce": "other-topic",
      identity: "other-topic",
      produce: "only-produce",
      consume: "only-consume",
      manage: "only-manage",
    };
    const kinds = changes ? [KINDS[turn % KINDS.length] ?? assert.fail()] : KINDS;
    const credentials = kinds.map((kind) => cluster.credential(kind, holders[rule]));
    if (holders[rule] === "other-topic") credentials.push(NOBODY);
    const [action, part] = narrow ?? (rule === "sight" ? ["read", "any"] : []);
    if (action === undefined) return credentials;
    const holder = `${part === "any" ? "foreign" : part}-${action}`;
    return [...credentials, cluster.credential(turn % 2 ? "token" : "jwt", holder)];
  }
}

function keyOf(server: number, { name }: Credential, listener: Listener): string {
  return `${server} ${listener} ${name}`;
}

export interface KafkaScene {
  readonly scene: Scene;
  /** By the number of the server. */
  readonly subjects: readonly Subject[];
  /** The number of the server that coordinates groups, or else the transaction. */
  readonly coordinator: number;
  /** The caller that has created the group or the transaction, if there is one. */
  readonly owner?: Credential;
}

export function subjectOf({ subjects }: KafkaScene, server: number): Subject {
  return subjects[server] ?? assert.fail();
}
