import type { TestContext } from "node:test";
import type { DescService } from "@bufbuild/protobuf";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { DEFAULT_NODE_SETTINGS, type NodeSettings } from "../../../../src/cluster/node-options.ts";
import { REQUEST_LIMITS, type RequestLimits } from "../../../../src/service/limits.ts";
import { startScene } from "../../../kafka/transactions/scene.ts";

/** A budget that clients fill on a real server. */
export interface Row {
  readonly name: string;
  /** The names in `inventory.ts` that the row stands for. */
  readonly covers: readonly string[];
  /** Smaller budgets, which a few requests fill. */
  readonly node?: Partial<NodeSettings>;
  readonly requests?: Partial<RequestLimits>;
  readonly flags?: Readonly<Record<string, string>>;
  /** What the refusal must say. */
  readonly limit: RegExp;
  /** Begins some work. The topics "t" and "other" exist. */
  begin(stage: Stage): Promise<Trial>;
}

export interface Trial {
  /** Starts more work. @returns the refusal, which is the server's log if the protocol has no message */
  add(index: number): Promise<string | undefined>;
  /** As {@link add}, through the external listener. */
  addExternally?(): Promise<string | undefined>;
  /** Uses the full budget as another caller or in another topic. It is absent if the limit has no shares. */
  other?(): Promise<unknown>;
  /** Finishes the work that has begun, which makes room for more unless `staysFull` is set. */
  finish(): Promise<unknown>;
  readonly staysFull?: true;
}

export type Stage = Awaited<ReturnType<typeof startStage>>;

export async function startStage(t: TestContext, row: Pick<Row, "flags" | "node" | "requests">) {
  override(t, DEFAULT_NODE_SETTINGS, row.node);
  override(t, REQUEST_LIMITS, row.requests);
  const closers: (() => void)[] = [];
  t.after(() => {
    for (const close of closers) close();
  });
  // With this limit, every budget has exactly its default size.
  const flags = {
    "memory-limit": "2GiB",
    access: "closed",
    sync: "none",
    "external-listen": "127.0.0.1:0",
    ...row.flags,
  };
  const scene = await startScene(t, () => flags);
  for (const topic of ["t", "other"]) await scene.createTopic(topic);

  /** A gRPC client with a connection of its own. */
  const rpc = <T extends DescService>(
    service: T,
    headers: object = scene.admin,
    baseUrl = scene.url,
  ) => {
    const sessionManager = new Http2SessionManager(baseUrl);
    closers.push(() => sessionManager.abort());
    const transport = createGrpcTransport({
      baseUrl,
      sessionManager,
      interceptors: [
        (next) => (request) => {
          for (const [name, value] of Object.entries(headers)) request.header.set(name, value);
          return next(request);
        },
      ],
    });
    return createClient(service, transport);
  };
  return { ...scene, beforeStop: (close: () => void) => closers.push(close), rpc, t };
}

function override<T extends object>(t: TestContext, target: T, changes: Partial<T> = {}): void {
  const original = { ...target };
  Object.assign(target, changes);
  t.after(() => Object.assign(target, original));
}

/** Returns the message if the call fails with that code. */
export async function refusalOf(call: Promise<unknown>, code = Code.ResourceExhausted) {
  try {
    await call;
    return undefined;
  } catch (error) {
    if (error instanceof ConnectError && error.code === code) return error.rawMessage;
    throw error;
  }
}
