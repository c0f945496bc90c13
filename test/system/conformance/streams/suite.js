import { describe, vi } from "bun:test";
import { runConformanceTests } from "@durable-streams/server-conformance-tests";

// Runs in a directory that has the suite: see scripts/suites/streams.ts. Each request goes to the next server.

// The suite is for vitest. Bun's runner takes its place, but for these two.
describe.runIf = describe.if;
vi.waitFor = async (look, { timeout, interval }) => {
  for (const endMs = performance.now() + timeout; ;) {
    try {
      return await look();
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, interval));
  }
};

const servers = process.env.PROGLOG_SERVERS.split(",");
const [first] = servers;
const send = globalThis.fetch;
let count = 0;

globalThis.fetch = (target, init) => {
  const url = target instanceof Request ? target.url : `${target}`;
  const server = servers[count % servers.length];
  count += 1;
  const address = url.replace(first, server);
  return send(target instanceof Request ? new Request(address, target) : address, init);
};

runConformanceTests({ baseUrl: `http://${first}/streams` });
