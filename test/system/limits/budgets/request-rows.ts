import assert from "node:assert/strict";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { KIB, MIB } from "../../../../src/base/units.ts";
import { AccessService, Action } from "../../../../src/gen/proglog/v1/access_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { eventually } from "../../../support/eventually.ts";
import { connect2 } from "../../../support/in-process/ports.ts";
import { produceRequest } from "../../../support/raw-calls.ts";
import { type Row, refusalOf, type Stage } from "./row.ts";

/** Returns the headers of a caller that may use all topics. */
type Caller = (stage: Stage) => Promise<object>;

const withToken: Caller = ({ token }) => token("busy");

const anonymous: Caller = async ({ rpc }) => {
  const grants = [{ actions: [Action.PRODUCE, Action.CONSUME], topic: "*" }];
  await rpc(AccessService).grantAccess({ name: "anonymous", grants });
  return {};
};

function tails(caller: Caller): Row["begin"] {
  return async (stage) => {
    const headers = await caller(stage);
    const log = stage.rpc(LogService, headers);
    const external = stage.rpc(LogService, headers, `http://${stage.server.externalAddress}`);
    const append = () => log.produce({ topic: "t", records: [{}] });
    const open: { readonly stop: AbortController; next(): Promise<void> }[] = [];
    await append();
    const addTo = async (client: typeof log) => {
      const stop = new AbortController();
      const request = { topic: "t", start: { case: "offset", value: 0n } } as const;
      const responses = client
        .consumeStream(request, { signal: stop.signal })
        [Symbol.asyncIterator]();
      const next = async (): Promise<void> => {
        if ((await responses.next()).value.records.length === 0) await next();
      };
      return await refusalOf(next().then(() => open.push({ next, stop })));
    };
    return {
      add: () => addTo(log),
      addExternally: () => addTo(external),
      async finish() {
        await append();
        for (const { next, stop } of open) await next().then(() => stop.abort());
      },
    };
  };
}

/** Each append stops before its last byte. */
function uploads(caller: Caller, budget: string): Row["begin"] {
  return async (stage) => {
    const headers = {
      ...(await caller(stage)),
      ":method": "POST",
      ":path": "/proglog.v1.LogService/Produce",
      "content-type": "application/proto",
    };
    const main = await connect2(stage.t, stage.port);
    const external = await connect2(stage.t, Number(stage.server.externalAddress.split(":")[1]));
    const body = produceRequest(60 * KIB);
    const usedBytes = () => stage.server.budgets.find(({ name }) => name === budget)?.bytes ?? 0;
    const finishers: (() => Promise<void>)[] = [];
    const addTo = async (session: typeof main) => {
      const wantedBytes = usedBytes() + body.length - 1;
      const stream = session.request(headers).on("error", () => {});
      let status: unknown;
      const response = once(stream, "response").then(([fields]) => {
        status = fields[":status"];
        return text(stream);
      });
      response.catch(() => {});
      stream.write(body.subarray(0, -1));
      await eventually(
        "the bytes to arrive",
        () => status !== undefined || usedBytes() >= wantedBytes,
      );
      // A round trip delivers a refusal that these bytes have caused.
      await new Promise((resolve) => session.ping(resolve));
      if (status !== undefined) return await response;
      finishers.push(async () => {
        stream.end(body.subarray(-1));
        const message = await response;
        assert.equal(status, 200, message);
      });
      stage.beforeStop(() => stream.destroy());
      return undefined;
    };
    return {
      add: () => addTo(main),
      addExternally: () => addTo(external),
      async finish() {
        // The second connection has reduced the share of the first.
        for (const finish of finishers.toReversed()) await finish();
      },
    };
  };
}

const CALLS = {
  requests: { callBytesMax: MIB },
  limit: /open calls.* memory limit of \d+ bytes.*--memory-limit/,
};

const BODIES = {
  requests: { bodyBytesMax: 4 * MIB },
  flags: { "request-bytes-max": "256KiB", "batch-bytes-max": "256KiB" },
  limit: /bytes of requests .* are in flight, and the limit is \d+/,
};

export const REQUEST_ROWS: readonly Row[] = [
  {
    name: "open calls",
    covers: ["callBytesMax", "calls", "RATE_LIMITED"],
    ...CALLS,
    begin: tails(withToken),
  },
  { name: "anonymous calls", covers: ["anonymous_calls"], ...CALLS, begin: tails(anonymous) },
  {
    name: "open streams",
    covers: [],
    flags: { "streams-max": "8" },
    limit: /limit of 8 open streams/,
    begin: tails(withToken),
  },
  {
    name: "the streams of a token",
    covers: [],
    limit: /3 .*streams/,
    begin: tails(({ token }) => token("busy", { limits: { streams: 3 } })),
  },
  {
    name: "requests",
    covers: ["bodyBytesMax", "requests"],
    ...BODIES,
    begin: uploads(withToken, "requests"),
  },
  {
    name: "anonymous requests",
    covers: ["anonymous_requests"],
    ...BODIES,
    begin: uploads(anonymous, "anonymous_requests"),
  },
];
