import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { zstdCompressSync } from "node:zlib";
import type { DescService } from "@bufbuild/protobuf";
import { type Client, createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { encodeText } from "../../../../src/base/bytes.ts";
import { KIB } from "../../../../src/base/units.ts";
import { AccessService, Action } from "../../../../src/gen/proglog/v1/access_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { ZSTD } from "../../../../src/storage/batches/kafka-format.ts";
import { KEPT_BYTES_MAX } from "../../../../src/storage/batches/stored-batch.ts";
import { Issuer } from "../../../access/matrix/callers.ts";
import { batchOf, produce } from "../../../kafka/support/batches.ts";
import { WireClient } from "../../../kafka/support/wire-client.ts";
import { freePort } from "../../../support/free-port.ts";
import type { Caller } from "./row.ts";

/** The sizes that differ between CI and the release step. */
export interface Scale {
  /** The server's `--request-bytes-max` and `--batch-bytes-max`. */
  readonly requestBytes: number;
  /** The server's `--batch-records-max`. */
  readonly batchRecords: number;
  /** The bytes of the records that a row stores in order to read them. */
  readonly storedBytes: number;
  /** The items of a list that a row fills in order to read it. */
  readonly listItems: number;
  /** The most bytes of unknown fields that a row adds to a read. */
  readonly paddingBytes: number;
}

export const STRANGER: Caller = { name: "stranger" };

/** The key of the records of {@link Scene.large} and {@link Scene.tiny}. */
export const KEY = "key";

const LARGE_VALUE_BYTES = 100 * KIB;

/** The files and settings of a server for the matrix. Its access is closed, and no caller is one of its peers. */
export async function prepareServer(dir: string, scale: Scale) {
  const issuer = await Issuer.create();
  const externalAddress = `127.0.0.1:${await freePort()}`;
  const files = { "jwt-keys": issuer.publicKey, "cluster-secret-file": "the secret of the matrix" };
  const flags: Record<string, string> = {
    "data-dir": join(dir, "data"),
    listen: "127.0.0.1:0",
    "external-listen": externalAddress,
    sync: "none",
    access: "closed",
    "memory-limit": "256MiB",
    "jwt-end-users": "all",
    "request-bytes-max": `${scale.requestBytes}`,
    "batch-bytes-max": `${scale.requestBytes}`,
    "batch-records-max": `${scale.batchRecords}`,
  };
  for (const [name, text] of Object.entries(files)) {
    flags[name] = join(dir, name);
    writeFileSync(join(dir, name), text);
  }
  return { externalAddress, flags, issuer };
}

/** The state of the server under test: its callers, and the topics that rows share. */
export class Scene {
  readonly address: string;
  /** Returns the address for a new connection of a flood. The two listeners take turns. */
  readonly nextAddress: () => string;
  readonly scale: Scale;
  readonly #issuer: Issuer;
  readonly #session: Http2SessionManager;
  readonly #transport: Transport;
  readonly #made = new Map<string, Promise<unknown>>();
  #nameCount = 0;
  isAnonymousGranted = false;

  /** @param dir the directory that {@link prepareServer} has got */
  constructor(address: string, externalAddress: string, dir: string, issuer: Issuer, scale: Scale) {
    this.address = address;
    let turn = 0;
    this.nextAddress = () => (turn++ % 2 === 0 ? address : externalAddress);
    this.scale = scale;
    this.#issuer = issuer;
    const [, secret] = readFileSync(join(dir, "data", "admin-token"), "utf8").split("\n");
    const baseUrl = `http://${address}`;
    this.#session = new Http2SessionManager(baseUrl);
    this.#transport = createGrpcTransport({
      baseUrl,
      sessionManager: this.#session,
      interceptors: [
        (next) => (request) => {
          request.header.set("authorization", `Bearer ${secret}`);
          return next(request);
        },
      ],
    });
  }

  close(): void {
    this.#session.abort();
  }

  /** A client of the administrator, which is not among the callers of the matrix. */
  admin<T extends DescService>(service: T): Client<T> {
    return createClient(service, this.#transport);
  }

  /** Creates something at its first use, so that a row that runs alone prepares only what it needs. */
  once<T>(name: string, make: () => Promise<T>): Promise<T> {
    if (!this.#made.has(name)) this.#made.set(name, make());
    return this.#made.get(name) as Promise<T>;
  }

  newName(): string {
    this.#nameCount += 1;
    return `name-${this.#nameCount}`;
  }

  /** Creates a topic. Its retention keeps a flood of appends from filling the disk. */
  async topic(name = this.newName(), partitions?: number, compression = false): Promise<string> {
    const retentionBytes = BigInt(16 * this.scale.storedBytes);
    const settings = {
      retentionBytes,
      compression,
      ...(partitions !== undefined && { partitions }),
    };
    await this.admin(TopicService).createTopic({ topic: name, settings });
    return name;
  }

  /** A topic that stays empty. */
  empty(): Promise<string> {
    return this.once("empty", () => this.topic("empty"));
  }

  /** A topic with large records. */
  large(): Promise<string> {
    const count = Math.ceil(this.scale.storedBytes / LARGE_VALUE_BYTES);
    const value = Buffer.alloc(LARGE_VALUE_BYTES, "x");
    return this.once("large", async () => this.fill(await this.topic("large"), count, value));
  }

  /** The records of {@link large} in the largest batches that a topic keeps. They take almost no space. */
  compressed(): Promise<string> {
    return this.once("compressed", async () => {
      const topic = await this.topic("compressed", undefined, true);
      const batch = this.compressedBatch();
      const client = await WireClient.connect(this.address);
      await client.authenticate((await this.callers()).at(-1)?.secret ?? "");
      for (
        let bytes = 0;
        bytes < this.scale.storedBytes;
        bytes += this.#compressedCount * LARGE_VALUE_BYTES
      ) {
        const { errorCode } = await produce(client, topic, batch);
        if (errorCode !== 0) throw new Error(`The batch was refused with code ${errorCode}`);
      }
      client.close();
      return topic;
    });
  }

  compressedBatch(): Uint8Array {
    const records = Array(this.#compressedCount).fill({
      key: KEY,
      value: "x".repeat(LARGE_VALUE_BYTES),
    });
    return batchOf(records, { attributes: ZSTD, compress: (body) => zstdCompressSync(body) });
  }

  get #compressedCount(): number {
    return Math.floor(
      Math.min(this.scale.requestBytes, KEPT_BYTES_MAX) / (LARGE_VALUE_BYTES + KIB),
    );
  }

  /** A topic with very many records of one byte, which cost the most as objects and in JSON. */
  tiny(): Promise<string> {
    const count = 5 * this.scale.batchRecords;
    return this.once("tiny", async () =>
      this.fill(await this.topic("tiny"), count, encodeText("1")),
    );
  }

  /** Appends records with {@link KEY}. @returns the topic */
  async fill(topic: string, count: number, value: Uint8Array): Promise<string> {
    const { batchRecords, requestBytes } = this.scale;
    const step = Math.min(batchRecords, Math.floor(requestBytes / (value.length + 16)));
    for (let done = 0; done < count; done += step) {
      const records = Array(Math.min(step, count - done)).fill({ key: encodeText(KEY), value });
      await this.admin(LogService).produce({ topic, records });
    }
    return topic;
  }

  /** Gives callers without credentials their grants, or takes them away. */
  async setAnonymousAccess(isGranted: boolean): Promise<void> {
    if (isGranted === this.isAnonymousGranted) return;
    this.isAnonymousGranted = isGranted;
    const actions = [Action.PRODUCE, Action.DELETE, Action.READ, Action.MANAGE, Action.MONITOR];
    const access = this.admin(AccessService);
    const request = {
      name: "anonymous",
      grants: [
        { actions, topic: "*" },
        { actions: [Action.WORK], topic: "*", group: "*" },
      ],
    };
    await (isGranted ? access.grantAccess(request) : access.revokeAccess(request));
  }

  /** The callers that have grants. Only the token may use Kafka's groups. */
  callers(): Promise<readonly Caller[]> {
    return this.once("callers", async () => {
      const jwt = await this.#issuer.jwt("user", [
        { may: ["read", "append", "delete"], topic: "*" },
        { may: ["work"], topic: "*", group: "*" },
      ]);
      const grants = [{ actions: [Action.ADMIN], topic: "*" }];
      const { secret } = await this.admin(AccessService).createToken({ name: "flood", grants });
      return [{ name: "anonymous" }, { name: "end user", secret: jwt }, { name: "token", secret }];
    });
  }

  /** Appends and reads a record as a caller that takes no part in a flood. */
  async serveBystander(): Promise<void> {
    const topic = await this.once("bystander", () => this.topic("bystander"));
    const log = this.admin(LogService);
    const options = { timeoutMs: 60_000 };
    const records = [{ value: new Uint8Array(8 * KIB) }];
    const { firstOffset: value } = await log.produce({ topic, records }, options);
    const read = await log.consume({ topic, start: { case: "offset", value } }, options);
    if (read.records.length !== 1) throw new Error("The record was not returned");
  }
}
