/**
 * What a server spends on a client's call that another one serves, each in a process of its own, on loopback:
 *
 *     node test/rpc/forward/bench.ts [node|bun]
 *
 * CPU of the server between client and leader, for unary appends and for a stream of 64 KiB records.
 */
import { type ChildProcess, spawn } from "node:child_process";
import http2 from "node:http2";
import type { TestContext } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { KIB, MIB } from "../../../src/base/units.ts";
import {
  ConsumeStreamRequestSchema,
  ProduceRequestSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { recordOfValue } from "../../../src/topics/records/record.ts";
import { startClusterApi } from "../../support/in-process/fake-cluster-api.ts";
import { envelope } from "../../support/raw-calls.ts";

const CALLS = 20_000;
const IN_FLIGHT = 64;
const STORED = 4_000;
const CLIENT_WINDOW_BYTES = 64 * MIB;

interface Server {
  readonly process: ChildProcess;
  readonly address: string;
  cpuUs(): Promise<number>;
}

/** @param leader where the topic is led; empty: here */
async function serve(leader: string): Promise<void> {
  const server = await startClusterApi({ after() {} } as unknown as TestContext, "server");
  const record = recordOfValue(new Uint8Array(64 * KIB));
  if (leader === "") server.topics.topic("default").append(...Array(STORED).fill(record));
  else {
    const place = { nodeId: "leader", address: leader, term: 1 };
    server.cluster.lead("default", { kind: "there", leader: place });
  }
  process.stdout.write(`${server.address}\n`);
  process.on("message", () => {
    const { user, system } = process.cpuUsage();
    process.send?.(user + system);
  });
}

async function start(runtime: string, leader = ""): Promise<Server> {
  const child = spawn(runtime, [process.argv[1] ?? "", "serve", leader], {
    stdio: ["ignore", "pipe", "inherit", "ipc"],
  });
  const said = await new Promise((resolve) => child.stdout?.once("data", resolve));
  return {
    process: child,
    address: `${said}`.trim(),
    cpuUs: () =>
      new Promise((resolve) => {
        child.once("message", (us) => resolve(Number(us)));
        child.send("cpu");
      }),
  };
}

/** @returns bytes of the response */
function call(session: http2.ClientHttp2Session, method: string, body: Uint8Array) {
  return new Promise<number>((resolve, reject) => {
    const path = `/proglog.v1.LogService/${method}`;
    const header = { "content-type": "application/grpc+proto", te: "trailers" };
    const stream = session.request({ ":method": "POST", ":path": path, ...header });
    let byteCount = 0;
    stream.on("data", ({ length }: Buffer) => {
      byteCount += length;
    });
    stream.on("trailers", (fields) => {
      if (fields["grpc-status"] !== "0") reject(new Error(`${fields["grpc-message"]}`));
    });
    stream.on("error", reject);
    stream.on("close", () => resolve(byteCount));
    stream.end(body);
  });
}

async function main(runtime: string): Promise<void> {
  const leader = await start(runtime);
  const other = await start(runtime, leader.address);
  const settings = { initialWindowSize: CLIENT_WINDOW_BYTES };
  const session = http2.connect(`http://${other.address}`, { settings });
  await new Promise((resolve) => session.once("remoteSettings", resolve));
  session.setLocalWindowSize(CLIENT_WINDOW_BYTES);

  const records = [{ value: new Uint8Array(100) }];
  const produce = create(ProduceRequestSchema, { topic: "default", records });
  const append = envelope(toBinary(ProduceRequestSchema, produce));
  const appendAll = async (count: number) => {
    let left = count;
    const work = async () => {
      for (; left > 0; await call(session, "Produce", append)) left -= 1;
    };
    await Promise.all(Array.from({ length: IN_FLIGHT }, work));
  };
  await appendAll(CALLS / 4);
  const appended = await measured(other, () => appendAll(CALLS));
  report(
    "Produce",
    `${appended.cpuUs / CALLS} us a call`,
    `${(1_000 * CALLS) / appended.ms} calls/s`,
  );

  const range = { topic: "default", endOffset: BigInt(STORED) };
  const read = envelope(
    toBinary(ConsumeStreamRequestSchema, create(ConsumeStreamRequestSchema, range)),
  );
  let byteCount = 0;
  const consumed = await measured(other, async () => {
    byteCount = await call(session, "ConsumeStream", read);
  });
  const megabytes = byteCount / 1e6;
  report(
    "ConsumeStream",
    `${consumed.cpuUs / megabytes} us a MB`,
    `${(1_000 * megabytes) / consumed.ms} MB/s`,
  );
  for (const server of [leader, other]) server.process.kill();
  process.exit();
}

async function measured(server: Server, work: () => Promise<void>) {
  const beforeUs = await server.cpuUs();
  const startMs = performance.now();
  await work();
  return { ms: performance.now() - startMs, cpuUs: (await server.cpuUs()) - beforeUs };
}

function report(name: string, ...figures: readonly string[]): void {
  const rounded = figures.map((figure) => figure.replace(/\.\d+/, ""));
  process.stdout.write(`${name}: ${rounded.join(", ")}\n`);
}

const [, , role = "node", leader = ""] = process.argv;
await (role === "serve" ? serve(leader) : main(role));
