import assert from "node:assert/strict";
import { connect } from "node:http2";
import type { TestContext } from "node:test";
import { KIB } from "../../../../src/base/units.ts";
import type { PortOptions } from "../../../../src/http/port.ts";
import type { ApiServerOptions } from "../../../../src/server/api-server.ts";
import { eventually } from "../../../support/eventually.ts";
import { type Api, MemoryLogger, startApi } from "../../../support/in-process/api.ts";
import { request } from "../../../support/in-process/ports.ts";
import { envelope, produceRequest } from "../../../support/raw-calls.ts";

/** Limits so low that anything which is not given back is missed soon. */
const LIMITS = { callsMax: 64, streamsMax: 32, bodyBytesMax: 16 * KIB };
const CONNECTIONS_MAX = 64;
/** What is left of a client that is gone must go within this time. */
const SETTLE_MS = 10_000;

/** The whole API on a port, which is to bear whatever comes. */
export class Target {
  readonly api: Api;
  readonly #logger: MemoryLogger;
  readonly #openCalls: () => number;
  readonly #isTls: boolean;

  private constructor(
    api: Api,
    logger: MemoryLogger,
    openCalls: () => number,
    { tls }: Partial<PortOptions>,
  ) {
    this.api = api;
    this.#logger = logger;
    this.#openCalls = openCalls;
    this.#isTls = tls !== undefined;
  }

  static async start(
    t: TestContext,
    options: Partial<ApiServerOptions> = {},
    listenOptions: Partial<PortOptions> = {},
  ): Promise<Target> {
    const logger = new MemoryLogger();
    let openCalls = 0;
    const api = await startApi(
      t,
      {
        limits: LIMITS,
        logger,
        hook: (call) => {
          openCalls += 1;
          call.whenOver(() => {
            openCalls -= 1;
          });
        },
        ...options,
      },
      { logger, limits: { connectionsMax: CONNECTIONS_MAX }, ...listenOptions },
    );
    return new Target(api, logger, () => openCalls, listenOptions);
  }

  get port(): number {
    return this.api.port;
  }

  /** Resolves when nothing is left of clients that are gone; fails when something stays. */
  async settled(): Promise<void> {
    const left = () =>
      `${this.api.listener.connectionCount} connections, ${this.#openCalls()} calls`;
    await eventually("connections and calls to close", left, {
      is: "0 connections, 0 calls",
      deadlineMs: SETTLE_MS,
    });
  }

  /** The server answers as ever, and met no defect of its own. */
  async assertWell(): Promise<void> {
    if (!this.#isTls) assert.equal((await request(this.port, "/livez")).status, 200);
    assert.equal(await callWell(this.#isTls ? "https" : "http", this.port), "0");
    const defects = this.#logger.lines.filter(
      ({ level, message }) => level !== "debug" && message !== "Refused a TLS connection",
    );
    assert.deepEqual(defects, []);
  }
}

/** One gRPC call on a connection of its own. @returns its `grpc-status` */
async function callWell(scheme: string, port: number): Promise<string> {
  const session = connect(`${scheme}://127.0.0.1:${port}`, { rejectUnauthorized: false });
  session.on("error", () => {});
  const stream = session.request({
    ":method": "POST",
    ":path": "/proglog.v1.LogService/Produce",
    "content-type": "application/grpc",
    te: "trailers",
  });
  let status = "none";
  stream.on("trailers", (found) => {
    status = String(found["grpc-status"]);
  });
  stream.on("error", () => {});
  stream.resume();
  stream.end(envelope(produceRequest(10)));
  await new Promise((resolve) => stream.once("close", resolve));
  session.destroy();
  return status;
}
