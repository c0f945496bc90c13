import type { TestContext } from "node:test";
import { startServer } from "../../support/in-process/start-server.ts";
import { WireClient } from "./wire-client.ts";

/** A real server in this process, and Kafka connections to it that end with the test. */
export async function startKafka(t: TestContext, flags?: Parameters<typeof startServer>[1]) {
  const started = await startServer(t, flags);
  const connect = async (header?: { readonly authorization: string }) => {
    const client = await WireClient.connect(started.server.address);
    t.after(() => client.close());
    if (header !== undefined) await client.authenticate(secretOf(header));
    return client;
  };
  return { ...started, connect };
}

export function secretOf({ authorization }: { readonly authorization: string }): string {
  return authorization.replace("Bearer ", "");
}
