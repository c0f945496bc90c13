import type { Host, PlainRequest } from "../cluster.ts";
import { RECORD_IDS } from "../history.ts";
import { startRequestTimeout } from "./request-timeout.ts";
import { type Check, PAGES, type Stage } from "./stage.ts";

const STREAM = "page";
const TEXT = { "content-type": "text/plain" };

/** All clients append to one HTTP stream, and follow it with long polls. */
export const streams: Check = (stage) =>
  stage.runClients(async (host, client) => {
    const { world, progress } = stage;
    const request = connect(stage, host);
    await progress.complete(
      "stream append",
      `${client} creates the stream`,
      async () => (await request("", { method: "PUT", headers: TEXT })).failure,
    );
    world.spawn(follow(stage, host));
    await world.repeat(200, 4_000, () =>
      progress.complete("stream append", client, async () => {
        const sent = world.ledger.add(PAGES, STREAM);
        const { failure } = await request("", { method: "POST", headers: TEXT, body: sent.id });
        if (failure === undefined) world.ledger.acknowledge(sent);
        return failure;
      }),
    );
  });

async function follow(stage: Stage, host: Host): Promise<void> {
  const { world, progress } = stage;
  const request = connect(stage, host);
  const received = new Set<string>();
  progress.expectRecords(
    "stream tail",
    host.port.name,
    [PAGES],
    (_, { key, content }) => key !== STREAM || received.has(content),
  );
  for (let offset = "-1"; ; await world.sleep(200)) {
    const { response } = await request(`?offset=${offset}&live=long-poll`);
    offset = response?.headers.get("stream-next-offset") ?? offset;
    for (const id of response?.text.match(RECORD_IDS) ?? []) {
      if (received.has(id)) world.report(`${host.port.name} got ${id} twice from its stream`);
      received.add(id);
    }
  }
}

/** Returns a plain HTTP client, which stays with its server until a request fails. */
function connect({ world }: Stage, host: Host) {
  let failureCount = 0;
  return async (query: string, init: PlainRequest = {}) => {
    const url = new URL(
      `/streams/${PAGES}/${STREAM}${query}`,
      host.urls[failureCount % host.urls.length],
    );
    const timeout = (abort: () => void) => startRequestTimeout(world.cluster, url.host, abort);
    const response = await host.request(url.href, world.applicationToken, { ...init, timeout });
    if (response !== undefined && response.status < 300) return { response };
    failureCount += 1;
    const failure = `${url}: ${response?.text ?? "no response"}`;
    world.trace(`a request of ${host.port.name} fails: ${failure}`);
    return { failure };
  };
}
