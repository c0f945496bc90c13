import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { type DescService, toJson } from "@bufbuild/protobuf";
import { type Client, createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import type { Action as ActionName } from "../../../src/access/grants.ts";
import { partitionName, topicOfName } from "../../../src/base/partitions.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { AccessService, Action } from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { BackupService } from "../../../src/gen/proglog/v1/backup_service_pb.ts";
import { ClusterService } from "../../../src/gen/proglog/v1/cluster_service_pb.ts";
import {
  GroupService,
  ListGroupsResponseSchema,
} from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import {
  decodePartitionData,
  encodePartitionData,
} from "../../../src/topics/state/partition-data.ts";
import { eventually } from "../../support/eventually.ts";
import { infoOf } from "../../support/in-process/api.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { Provider, writeIssuers } from "../issuers.ts";
import {
  bearer,
  CASBIN_MODEL,
  CASBIN_POLICY,
  type Credential,
  type Grant,
  HOLDERS,
  Issuer,
  type Kind,
  NARROW_HOLDERS,
} from "./callers.ts";

export type Listener = "main" | "external";

export const CLUSTER_SECRET = "the secret of the access matrix";

/**
 * Two real servers that accept every kind of credential. Each topic has one replica, so a request about it is served
 * by one server and forwarded by the other.
 */
export class GuardedCluster {
  readonly issuer: Issuer;
  readonly servers: LocalServer[] = [];
  readonly #named = new Provider("named");
  readonly #dir = makeDirectory();
  readonly #credentials = new Map<string, Credential>();
  readonly #listenerTurns = new Map<string, number>();
  readonly #sessions: Http2SessionManager[] = [];
  /** As the administrator, to each server. */
  readonly #transports: Transport[] = [];

  private constructor(issuer: Issuer) {
    this.issuer = issuer;
  }

  /** @param hasHolders creates the credentials of the matrix */
  static async start(hasHolders = true): Promise<GuardedCluster> {
    const cluster = new GuardedCluster(await Issuer.create());
    await cluster.#startServers();
    if (hasHolders) await cluster.#createCredentials();
    return cluster;
  }

  async stop(): Promise<void> {
    for (const session of this.#sessions) session.abort();
    await Promise.all(this.servers.map((server) => server.stop()));
    removeDirectory(this.#dir);
  }

  /** The listeners take turns within each series of requests, and in beginning a series. */
  nextListener(series: string): Listener {
    const turn = this.#listenerTurns.get(series) ?? this.#listenerTurns.size;
    this.#listenerTurns.set(series, turn + 1);
    return turn % 2 === 0 ? "main" : "external";
  }

  addressOf(server: number, listener: Listener): string {
    const { address, externalAddress } = this.servers[server] ?? assert.fail();
    return listener === "main" ? address : externalAddress;
  }

  /** A client of the administrator. */
  admin<T extends DescService>(service: T, server = 0): Client<T> {
    return createClient(service, this.#transports[server] ?? assert.fail());
  }

  /** A client that presents a token or a JWT. */
  client<T extends DescService>(service: T, secret: string, server: number): Client<T> {
    const transport = this.#connect(this.servers[server] ?? assert.fail(), `Bearer ${secret}`);
    return createClient(service, transport);
  }

  /** @param holder a key of {@link HOLDERS}, or of {@link NARROW_HOLDERS} for a token or a JWT */
  credential(kind: Kind, holder: string): Credential {
    return this.#credentials.get(`${kind}-${holder}`) ?? assert.fail(`No ${kind} for ${holder}`);
  }

  /** A user of the named issuer, with the name and the claimed grants of an administrator of other issuers. */
  async namesake(kind: "certificate" | "policy"): Promise<Credential> {
    const proglog = [{ may: ["admin"], topic: "*" }];
    const headers = await this.#named.user(`${kind}-only-admin`, { proglog });
    return { name: `the namesake of a ${kind} caller`, headers };
  }

  /** A user of the named issuer with a stored grant of the action. */
  async namedUser(action: ActionName): Promise<Credential> {
    return {
      name: `a named issuer's ${action}`,
      headers: await this.#named.user(`only-${action}`),
    };
  }

  async createToken(name: string, grants: readonly Grant[], ttlSeconds?: number): Promise<string> {
    const ttl = ttlSeconds === undefined ? {} : { ttl: { seconds: BigInt(ttlSeconds) } };
    const request = { name, grants: grants.map(toGrantMessage), ...ttl };
    const { secret } = await this.admin(AccessService).createToken(request);
    await this.#untilAccessIsEqual();
    return secret;
  }

  async grant(name: string, grants: readonly Grant[]): Promise<void> {
    await this.admin(AccessService).grantAccess({ name, grants: grants.map(toGrantMessage) });
    await this.#untilAccessIsEqual();
  }

  /** Everything that a request about `topic`, the cluster or access could change, as text. */
  async snapshot(topic: string, partitionCount = 0): Promise<string> {
    const whole = topicOfName(topic);
    const partitions = Array.from({ length: partitionCount }, (_, at) => partitionName(whole, at));
    const [access, { topics }, { servers }, { featureLevel }, ...states] = await Promise.all([
      this.admin(AccessService).captureAccess({}),
      this.admin(TopicService).listTopics({ pageSize: 1_000 }),
      this.admin(ClusterService).listServers({}),
      this.admin(ClusterService).getStatus({}),
      ...[whole, ...partitions, "default"].map((name) => this.#stateOf(name)),
    ]);
    return JSON.stringify({
      access: Buffer.from(access.state).toString("base64"),
      topics: topics.map(({ name, id }) => `${name} ${id}`),
      servers: servers.map(({ id, state, zone }) => `${id} ${state} ${zone}`),
      featureLevel,
      states,
    });
  }

  /** Waits until both servers have applied the latest change of the catalogue. */
  async settle(): Promise<void> {
    await this.#untilAccessIsEqual();
    await this.#untilEqual(async (server) => {
      const { topics } = await this.admin(TopicService, server).listTopics({ pageSize: 1_000 });
      return topics.map(({ id }) => id).join();
    });
  }

  /** The offsets, settings, producers and groups of a topic. */
  async #stateOf(topic: string): Promise<unknown> {
    try {
      const { state } = await this.admin(BackupService).captureTopic({ topic });
      const groups = await this.admin(GroupService).listGroups({ topic });
      // An earlier, allowed read by key sets this flag in the background, at any time.
      const stable = encodePartitionData(
        { ...decodePartitionData(state), isReadByKey: false },
        "backup",
      );
      return [Buffer.from(stable).toString("base64"), toJson(ListGroupsResponseSchema, groups)];
    } catch (thrown) {
      return infoOf(thrown).reason;
    }
  }

  #untilAccessIsEqual(): Promise<void> {
    return this.#untilEqual(async (server) => {
      const client = this.admin(AccessService, server);
      const [{ tokens }, { names }] = await Promise.all([
        client.listTokens({ pageSize: 1_000 }),
        client.listAccess({ pageSize: 1_000 }),
      ]);
      return [...tokens, ...names].map(({ name }) => name).join();
    });
  }

  async #untilEqual(read: (server: number) => Promise<string>): Promise<void> {
    await eventually("both servers to agree", async () => (await read(0)) === (await read(1)));
  }

  async #startServers(): Promise<void> {
    const { authority, publicKey } = this.issuer;
    const own = await this.issuer.certificate("server", DAY_MS, ["127.0.0.1"]);
    const files = {
      "tls-cert": own.cert,
      "tls-key": own.key,
      "tls-client-ca": authority.cert,
      "jwt-keys": publicKey,
      "acl-model": CASBIN_MODEL,
      "acl-policy": CASBIN_POLICY,
      "cluster-secret-file": CLUSTER_SECRET,
    };
    const flags: Record<string, string> = {
      "tls-client-auth": "request",
      "cors-origins": "*",
      "topic-replication-factor": "1",
      "kafka-auto-create-partitions": "1",
      "external-listen": "127.0.0.1:0",
      sync: "none",
      ...writeIssuers(this.#dir, this.#named.table(this.#named.writeKeys(this.#dir))),
    };
    for (const [name, text] of Object.entries(files)) {
      flags[name] = join(this.#dir, name);
      await writeFile(join(this.#dir, name), text);
    }
    for (const name of ["first", "second"]) {
      const dataDir = join(this.#dir, name);
      const joining = this.servers[0] && { join: this.servers[0].address };
      const server = await LocalServer.start(dataDir, { ...flags, ...joining });
      this.servers.push(server);
      const [, secret] = (await readFile(join(dataDir, "admin-token"), "utf8")).split("\n");
      this.#transports.push(this.#connect(server, `Bearer ${secret}`));
    }
  }

  #connect({ address }: LocalServer, authorization: string): Transport {
    const baseUrl = `https://${address}`;
    const sessionManager = new Http2SessionManager(baseUrl, {}, { ca: this.issuer.authority.cert });
    this.#sessions.push(sessionManager);
    return createGrpcTransport({
      baseUrl,
      sessionManager,
      interceptors: [
        (next) => (request) => {
          request.header.set("authorization", authorization);
          return next(request);
        },
      ],
    });
  }

  async #createCredentials(): Promise<void> {
    const add = (credential: Credential) => this.#credentials.set(credential.name, credential);
    let expiredMs = 0;
    for (const [holder, grants] of HOLDERS) {
      const isExpired = holder === "expired";
      const lifeMs = isExpired ? -DAY_MS : DAY_MS;
      const [token, jwt, name] = [`token-${holder}`, `jwt-${holder}`, `certificate-${holder}`];
      add(bearer(token, await this.createToken(token, grants, isExpired ? 1 : undefined)));
      if (isExpired) expiredMs = Date.now() + 1_000;
      add(bearer(jwt, await this.issuer.jwt(jwt, grants, lifeMs)));
      add(bearer(`policy-${holder}`, await this.issuer.jwt(`policy-${holder}`, [], lifeMs)));
      add({ name, headers: {}, certificate: await this.issuer.certificate(name, lifeMs) });
      await this.grant(name, grants);
      if (holder.startsWith("only-")) await this.grant(`jwt@named:${holder}`, grants);
    }
    for (const [holder, grants] of NARROW_HOLDERS) {
      const [token, jwt] = [`token-${holder}`, `jwt-${holder}`];
      add(bearer(token, await this.createToken(token, grants)));
      add(bearer(jwt, await this.issuer.jwt(jwt, grants)));
    }
    await pause(Math.max(0, expiredMs - Date.now()));
  }
}

function toGrantMessage({ may, ...target }: Grant) {
  return {
    ...target,
    actions: may.map((name) => Action[name.toUpperCase() as Uppercase<ActionName>]),
  };
}
