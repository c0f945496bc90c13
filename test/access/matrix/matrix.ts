import assert from "node:assert/strict";
import type { Action } from "../../../src/access/grants.ts";
import { CLUSTER_ID_HEADER, SERVER_ID_HEADER } from "../../../src/base/routing-headers.ts";
import { FORWARDED_HEADER, PARTITION_HEADER } from "../../../src/frontend/http-origin.ts";
import { AccessService } from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { proveServer } from "../../rpc/peer/prove-server.ts";
import { eventually } from "../../support/eventually.ts";
import { isAtLeast } from "../../support/tier.ts";
import { type Credential, KINDS, type Kind, TOPIC_ACTIONS } from "./callers.ts";
import { CLUSTER_SECRET, GuardedCluster } from "./cluster.ts";
import { type Encoded, type Entrance, hasSecret } from "./entrances.ts";
import { KEY, NAME_PREFIX, PARTITION, PARTITION_COUNT, Scene } from "./requests.ts";
import type { Rule } from "./rules.ts";
import { Sender } from "./sender.ts";

const NOBODY: Credential = { name: "no credential", headers: {} };
const FALSE_SERVER: Credential = { name: "a false server", headers: { [FORWARDED_HEADER]: "x" } };
const SERVER: Credential = { name: "a server", headers: {}, hasOwnConnection: true };

/** Pages and responses to HEAD have a status only. A list may omit a topic in place of a refusal. */
const MISSING = /^(?:CREDENTIALS_MISSING|HTTP 401|omitted)$/;
const DENIED = /^(?:ACCESS_DENIED|HTTP 403|omitted)$/;
const EXPIRED = /^(?:CREDENTIALS_EXPIRED|HTTP 401)$/;
/** The TLS handshake does not accept an expired certificate. */
const NOT_ACCEPTED = /^(?:CREDENTIALS_INVALID|HTTP 401)$/;

/** What a refusal must not contain, because it would tell the caller about the topic's partitions. */
const ABOUT_PARTITIONS = /partition/i;

/** A partition that no topic of the matrix has. */
const MISSING_PARTITION = 999;

/** In the CI tier, the two servers take turns from one encoding to the next. */
const SERVERS_PER_ENCODING = isAtLeast("release") ? 2 : 1;

/** A caller, and the outcome that it must get. */
type Column = readonly [Credential, RegExp];

function isStreamRead({ guardName }: Entrance): boolean {
  return guardName === "streams/Read" || guardName === "streams/Follow";
}

/** A client that claims to be a server that has selected a partition for its request. No partition has that ID. */
function withForgedHeaders(credential: Credential): Credential {
  const forged = { [FORWARDED_HEADER]: "x", [PARTITION_HEADER]: "1" };
  const name = `${credential.name} and the headers of a server`;
  return { ...credential, name, headers: { ...credential.headers, ...forged } };
}

/** Sends requests through both servers of a cluster, and reports each outcome that differs from the rule. */
export class Matrix {
  readonly cluster: GuardedCluster;
  readonly #sender: Sender;
  /** Selects the encoding, the server and the kind of credential where they take turns. */
  #turn = 0;
  requestCount = 0;

  private constructor(cluster: GuardedCluster) {
    this.cluster = cluster;
    this.#sender = new Sender(cluster.issuer.authority.cert);
  }

  static async start(): Promise<Matrix> {
    const matrix = new Matrix(await GuardedCluster.start());
    for (const { address, externalAddress } of matrix.cluster.servers) {
      for (const one of [address, externalAddress])
        await proveServer(matrix.#sender.session(one, SERVER), CLUSTER_SECRET);
    }
    // Every caller now has each action but `consume` on some topic, so only the check of the request's own topic can refuse it.
    await matrix.cluster.grant("anonymous", [{ may: TOPIC_ACTIONS, topic: "public" }]);
    return matrix;
  }

  async stop(): Promise<void> {
    this.#sender.close();
    await this.cluster.stop();
  }

  /**
   * Sends one valid request with every credential that must be refused, and checks that nothing was shown or changed.
   * @param encodingCount how many of the encodings are used
   * @returns the faults
   */
  async checkRefusals(entrance: Entrance, scene: Scene, encodingCount?: number): Promise<string[]> {
    const columns = [...this.#refusedColumns(entrance.rule), ...this.#narrowColumns(entrance)];
    if (columns.length === 0) return [];
    const prepared = await entrance.prepare(scene);
    // These callers would add nothing to the search for a missing guard.
    if (encodingCount === undefined)
      columns.push(...(await this.#foreignColumns(entrance, prepared.topic)));
    return await this.#checkColumns(entrance, prepared, columns, encodingCount);
  }

  /**
   * While `anonymous` and `jwt:*` have `consume`, checks that neither their callers nor those who inherit the former can use an
   * entrance for which `read` is not enough.
   */
  async checkPublic(entrance: Entrance, scene: Scene): Promise<string[]> {
    const columns: readonly Column[] = [
      [NOBODY, MISSING],
      [this.cluster.credential("jwt", "own-read"), DENIED],
      [this.cluster.credential("token", "other-topic"), DENIED],
    ];
    return await this.#checkColumns(entrance, await entrance.prepare(scene), columns, 1);
  }

  async #checkColumns(
    entrance: Entrance,
    { topic, requests }: Awaited<ReturnType<Entrance["prepare"]>>,
    columns: readonly Column[],
    encodingCount: number | undefined,
  ): Promise<string[]> {
    await this.cluster.settle();
    const before = await this.cluster.snapshot(topic);
    const faults: string[] = [];
    for (const [at, encoded] of requests.slice(0, encodingCount).entries()) {
      const serversOf = (turn: number) =>
        SERVERS_PER_ENCODING === 1 && requests.length > 1 ? [turn % 2] : [0, 1];
      const cells = columns.flatMap((column, index) =>
        serversOf(at + index).map((server) =>
          this.#checkCell(entrance, encoded, column, server, true),
        ),
      );
      faults.push(...(await Promise.all(cells)).flat());
    }
    await this.cluster.settle();
    const hasChanged = (await this.cluster.snapshot(topic)) !== before;
    return hasChanged
      ? [...faults, `${entrance.name}: refused requests changed the state`]
      : faults;
  }

  /**
   * Sends a new request in every encoding to both servers, with the least access that the rule needs. The kinds of
   * credentials take turns.
   * @returns the faults, and whether the requests have changed the state
   */
  async checkAllowed(entrance: Entrance, scene: Scene) {
    const faults: string[] = [];
    let hasChanged = false;
    for (let turn = 0, turnCount = 1; turn < turnCount; turn += 1) {
      const { topic, requests } = await entrance.prepare(scene);
      turnCount = Math.max(SERVERS_PER_ENCODING * requests.length, KINDS.length);
      const encoded =
        requests[Math.floor(turn / SERVERS_PER_ENCODING) % requests.length] ?? assert.fail();
      const kind = KINDS[(turn + Math.floor(turn / KINDS.length)) % KINDS.length] ?? assert.fail();
      const column = [this.#rightCredential(entrance.rule, kind, turn), entrance.allowed] as const;
      if (turn === 0) await this.cluster.settle();
      const before = turn === 0 ? await this.cluster.snapshot(topic) : undefined;
      faults.push(...(await this.#checkCell(entrance, encoded, column, turn % 2, false)));
      if (before === undefined) continue;
      await this.cluster.settle();
      hasChanged = (await this.cluster.snapshot(topic)) !== before;
    }
    faults.push(...(await this.#checkNamedIssuer(entrance, scene)));
    faults.push(...(await this.#checkTickets(entrance, scene)));
    return { faults: [...faults, ...(await this.#checkNarrow(entrance, scene))], hasChanged };
  }

  /**
   * Checks an entrance on a partitioned topic: by the topic's name, by that of a partition, and by that of a partition
   * that does not exist. Encodings and servers take turns, because the other checks cover their combinations.
   * @returns the faults
   */
  async checkPartitioned(entrance: Entrance): Promise<string[]> {
    const { partitioned } = entrance;
    if (partitioned === undefined) return [];
    let scene = await this.newScene(true);
    const faults: string[] = [];
    for (const partition of [undefined, PARTITION, MISSING_PARTITION]) {
      // An allowed deletion begins an erasure, which changes the state of its topic at any later time.
      if (partition !== undefined && entrance.name.endsWith("/DeleteKeys"))
        scene = await this.newScene(true);
      scene.partition = partition;
      const named = { ...entrance, name: `${entrance.name} on partition ${partition ?? "(none)"}` };
      // A name that no topic can have is refused to everybody.
      const isMalformed = partition !== undefined && partitioned.partition === "TOPIC_NAME_INVALID";
      if (!isMalformed) faults.push(...(await this.#checkPartitionRefusals(named, scene)));
      if (partition === MISSING_PARTITION) continue;
      const reason = partition === undefined ? partitioned.topic : partitioned.partition;
      const allowed = reason === undefined ? entrance.allowed : new RegExp(`^${reason}$`);
      faults.push(...(await this.#checkPartitionAllowed({ ...named, allowed }, scene)));
      if (partition === undefined)
        faults.push(...(await this.#checkForged({ ...named, allowed }, scene)));
    }
    return faults;
  }

  async #checkPartitionRefusals(entrance: Entrance, scene: Scene): Promise<string[]> {
    const { topic, requests } = await entrance.prepare(scene);
    const columns = [
      ...this.#refusedColumns(entrance.rule).filter(([, expected]) =>
        [DENIED, MISSING].includes(expected),
      ),
      ...this.#narrowColumns(entrance),
      ...(isStreamRead(entrance) ? await this.#foreignColumns(entrance, scene.name) : []),
    ];
    await this.cluster.settle();
    const before = await this.cluster.snapshot(topic, PARTITION_COUNT);
    const cells = columns.map(([credential, expected]) => {
      this.#turn += 1;
      const turn = this.#turn;
      const encoded = requests[Math.floor(turn / 2) % requests.length] ?? assert.fail();
      const caller = turn % 3 === 0 ? withForgedHeaders(credential) : credential;
      return this.#checkCell(entrance, encoded, [caller, expected], turn % 2, true);
    });
    const faults = (await Promise.all(cells)).flat();
    await this.cluster.settle();
    if ((await this.cluster.snapshot(topic, PARTITION_COUNT)) === before) return faults;
    return [...faults, `${entrance.name}: refused requests changed the state`];
  }

  async #checkPartitionAllowed(entrance: Entrance, scene: Scene): Promise<string[]> {
    const faults: string[] = [];
    for (const server of [0, 1]) faults.push(...(await this.#checkInTurn(entrance, scene, server)));
    faults.push(...(await this.#checkNarrow(entrance, scene)));
    return [...faults, ...(await this.#checkTickets(entrance, scene))];
  }

  /**
   * The header that selects a partition counts only from a server. A client that sends it gets the usual outcome, or
   * NOT_LEADER, because a call that claims to be forwarded is not forwarded again.
   */
  async #checkForged(entrance: Entrance, scene: Scene): Promise<string[]> {
    const allowed = new RegExp(`${entrance.allowed.source}|^(?:NOT_LEADER|HTTP 503)$`);
    const faults: string[] = [];
    for (const server of [0, 1]) {
      const forged = { ...entrance, allowed };
      faults.push(...(await this.#checkInTurn(forged, scene, server, withForgedHeaders)));
    }
    return faults;
  }

  /** Sends a new request with the least wide grant that is enough. */
  async #checkInTurn(
    entrance: Entrance,
    scene: Scene,
    server: number,
    change = (credential: Credential) => credential,
  ): Promise<string[]> {
    this.#turn += 1;
    const turn = this.#turn;
    const { requests } = await entrance.prepare(scene);
    const encoded = requests[turn % requests.length] ?? assert.fail();
    const kind = KINDS[turn % KINDS.length] ?? assert.fail();
    const credential = change(this.#rightCredential(entrance.rule, kind, turn));
    return await this.#checkCell(entrance, encoded, [credential, entrance.allowed], server, false);
  }

  /** Sends a new request to each server, with the least narrow grant that is enough. */
  async #checkNarrow(entrance: Entrance, scene: Scene): Promise<string[]> {
    const [action, part, unless] =
      entrance.narrow ?? (entrance.rule === "sight" ? ["read", "any"] : []);
    if (action === undefined) return [];
    const faults: string[] = [];
    for (const [server, kind] of (["token", "jwt"] as const).entries()) {
      const { requests } = await entrance.prepare(scene);
      const encoded = requests.at(-server) ?? assert.fail();
      const credential = this.cluster.credential(
        kind,
        `${part === "any" ? "foreign" : part}-${action}`,
      );
      faults.push(
        ...(await this.#checkCell(
          entrance,
          encoded,
          [credential, unless && kind === "jwt" ? DENIED : entrance.allowed],
          server,
          false,
        )),
      );
    }
    return faults;
  }

  /** The callers with narrow actions that must be refused. */
  #narrowColumns({ narrow, rule }: Entrance): readonly Column[] {
    const column = (kind: Kind, holder: string): Column => [
      this.cluster.credential(kind, holder),
      DENIED,
    ];
    if (narrow === undefined) {
      const isOpen = ["public", "identity", "server", "sight"].includes(rule);
      return isOpen ? [] : [column("token", "narrow")];
    }
    const [action, part] = narrow;
    const tooNarrow = part === "any" ? [] : [`${part === "whole" ? "own" : "foreign"}-${action}`];
    return [
      column("token", `narrow-but-${action}`),
      ...tooNarrow.map((holder) => column("jwt", holder)),
    ];
  }

  /** Namesakes from another issuer, and an administrator's ticket where it must not count. */
  async #foreignColumns(entrance: Entrance, topic: string): Promise<readonly Column[]> {
    if (["public", "identity", "server"].includes(entrance.rule)) return [];
    const isRead = isStreamRead(entrance);
    const request = { topic, key: isRead ? `${KEY}2` : KEY };
    const { ticket } = await this.cluster.admin(AccessService).createTicket(request);
    return [
      [await this.cluster.namesake("certificate"), DENIED],
      [await this.cluster.namesake("policy"), DENIED],
      [{ ...NOBODY, name: "a ticket", ticket }, isRead ? DENIED : MISSING],
    ];
  }

  async #checkNamedIssuer(entrance: Entrance, scene: Scene): Promise<string[]> {
    const { allowed, rule } = entrance;
    if (rule === "public" || rule === "server") return [];
    const action = rule === "sight" || rule === "identity" ? "consume" : rule;
    const [encoded = assert.fail()] = (await entrance.prepare(scene)).requests;
    const column = [await this.cluster.namedUser(action), allowed] as const;
    return await this.#checkCell(entrance, encoded, column, 1, false);
  }

  /** Reads a stream at each server with a ticket of the other one, for every kind of creator. */
  async #checkTickets(entrance: Entrance, scene: Scene): Promise<string[]> {
    if (!isStreamRead(entrance)) return [];
    const { topic, requests } = await entrance.prepare(scene);
    const creation = {
      verb: "POST",
      path: "/proglog.v1.AccessService/CreateTicket",
      isHttp1: false,
      headers: { "content-type": "application/json" },
      body: Buffer.from(JSON.stringify({ topic, key: KEY })),
    };
    const creators = KINDS.map((kind) => this.cluster.credential(kind, "only-consume"));
    creators.push(
      this.cluster.credential("jwt", "own-read"),
      await this.cluster.namedUser("consume"),
    );
    const faults: string[] = [];
    for (const creator of creators) {
      for (const [server, { address }] of this.cluster.servers.entries()) {
        const { body } = await this.#sender.send(address, creator, creation, undefined);
        const { ticket } = JSON.parse(body.toString()) as { ticket: string };
        const holder = { ...NOBODY, name: `a ticket of ${creator.name}`, ticket };
        const encoded = requests[server] ?? assert.fail();
        const column = [holder, entrance.allowed] as const;
        faults.push(...(await this.#checkCell(entrance, encoded, column, 1 - server, false)));
      }
    }
    return faults;
  }

  /** Deletes the topics of earlier scenes first, because every snapshot lists all topics. */
  async newScene(isPartitioned = false): Promise<Scene> {
    const client = this.cluster.admin(TopicService);
    const { topics } = await client.listTopics({ pageSize: 1_000 });
    const used = topics.filter(({ name }) => name.startsWith(NAME_PREFIX));
    await Promise.all(used.map(({ name }) => client.deleteTopic({ topic: name })));
    return await Scene.create(this.cluster, isPartitioned);
  }

  async #checkCell(
    { isEnough, name, refusalIn }: Entrance,
    [encoding, request]: Encoded,
    [credential, expected]: Column,
    server: number,
    isRefused: boolean,
  ): Promise<string[]> {
    this.requestCount += 1;
    const listener = this.cluster.nextListener(`${name} ${server} ${isRefused}`);
    const address = this.cluster.addressOf(server, listener);
    const { ticket } = credential;
    const query =
      ticket === undefined ? "" : `${request.path.includes("?") ? "&" : "?"}ticket=${ticket}`;
    const sent = { ...request, path: request.path + query };
    const send = () => this.#sender.send(address, credential, sent, isEnough);
    let response = await send();
    // The server limits the rate of cuts.
    const isEarly = () => response.outcome === "TRANSACTION_PENDING";
    if (!isRefused && isEarly()) {
      await eventually(`${name} to be served`, async () => {
        response = await send();
        return !isEarly();
      });
    }
    const within = response.outcome === "ok" ? refusalIn?.(response) : undefined;
    const outcome = within ?? response.outcome;
    const where = `${name} by ${encoding} at the ${listener} listener of server ${server + 1} with ${credential.name}`;
    return [
      ...(expected.test(outcome) ? [] : [`${where}: ${outcome}, expected ${expected}`]),
      ...(isRefused && hasSecret(response.body) ? [`${where}: the response has a record`] : []),
      ...(isRefused && ABOUT_PARTITIONS.test(response.text)
        ? [`${where}: the refusal mentions partitions: ${response.text}`]
        : []),
    ];
  }

  #refusedColumns(rule: Rule): readonly Column[] {
    if (rule === "public") return [];
    const all = (holder: string, expected: RegExp) =>
      KINDS.map((kind): Column => [this.cluster.credential(kind, holder), expected]);
    if (rule === "server") {
      const unproven = /^SERVER_UNPROVEN$/;
      return [
        [NOBODY, unproven],
        [FALSE_SERVER, unproven],
        ...all("only-admin", unproven),
        [this.#foreignPage(), DENIED],
      ];
    }
    const expired = KINDS.map(
      (kind): Column => [
        this.cluster.credential(kind, "expired"),
        kind === "certificate" ? NOT_ACCEPTED : EXPIRED,
      ],
    );
    if (rule === "identity") return expired;
    const anonymous: Column[] = [
      [NOBODY, MISSING],
      [FALSE_SERVER, MISSING],
    ];
    const otherAction = rule === "sight" ? [] : all(`all-but-${rule}`, DENIED);
    const misdirected = TOPIC_ACTIONS.some((action) => action === rule)
      ? [SERVER_ID_HEADER, CLUSTER_ID_HEADER].map((header) => this.#misdirected(header))
      : [];
    return [
      ...anonymous,
      [this.#foreignPage(), MISSING],
      ...expired,
      ...all("other-topic", DENIED),
      ...otherAction,
      ...misdirected,
    ];
  }

  /** A web page that only `*` allows, in the browser of a user whose certificate may do everything. */
  #foreignPage(): Credential {
    const credential = this.cluster.credential("certificate", "only-admin");
    const headers = { origin: "https://other.example.com" };
    return { ...credential, name: "a certificate and a foreign page", headers };
  }

  /** A caller that may do everything, but means a server of another cluster. */
  #misdirected(header: string): Column {
    const credential = this.cluster.credential("token", "only-admin");
    const headers = { ...credential.headers, [header]: "another" };
    const name = `another ${header}`;
    return [{ ...credential, name, headers }, /^(?:WRONG_SERVER|HTTP 503)$/];
  }

  #rightCredential(rule: Rule, kind: Kind, turn: number): Credential {
    if (rule === "server") return SERVER;
    if (rule === "public")
      return turn % 2 === 0 ? NOBODY : this.cluster.credential(kind, "expired");
    if (rule === "identity") return this.cluster.credential(kind, "other-topic");
    const action: Action | undefined =
      rule === "sight" ? TOPIC_ACTIONS[turn % TOPIC_ACTIONS.length] : rule;
    return this.cluster.credential(kind, `only-${action}`);
  }
}
