// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { CUT_CALLS } from "../../../src/cluster/cuts/messages.ts";
import { KAFKA_CALLS } from "../../../src/cluster/kafka/peer-messages.ts";
import type { PeerHost } from "../../../src/cluster/peers/peers.ts";
import { Several } from "../../support/simulated/cluster.ts";

// A server accepts its peers' calls while it starts, which takes long on a busy disk. A failed assertion in such a call
// ends the process.

type PeerCall = (host: PeerHost, topicId: number) => Promise<unknown>;

const CALLS: Readonly<Record<string, PeerCall>> = {
  report: (host) => host.report(),
  history: (host, topicId) => host.reportHistory(topicId),
  "readable partitions": (host) => host.callKafka(Uint8Array.of(KAFKA_CALLS.readable.tag)),
  leaders: (host) => host.callKafka(Uint8Array.of(KAFKA_CALLS.leaders.tag)),
  transactions: (host) => host.callTransactions(Uint8Array.of(0)),
  "survey for a cut": (host) => host.callCuts(Uint8Array.of(CUT_CALLS.survey.tag)),
  fingerprints: (host) => host.callReplicas(Uint8Array.of(1, 0)),
  flush: (host, topicId) => host.flushArchive({ topicIds: [topicId], timeoutMs: 100 }),
  archived: (host, topicId) => host.confirmArchived({ topicId, firstOffset: 0, endOffset: 1 }),
  pin: (host, partitionId) => host.pinLeader({ partitionId, term: 1 }),
};

for (const [name, kind] of [
  ["a", "restarts"],
  ["d", "joins"],
] as const) {
  test(`a server that ${kind} serves or refuses its peers' calls at every step`, async () => {
    const cluster = await Several.three();
    const topicId = cluster.topicId("default");
    cluster.kill(name);
    const server = cluster.server(name);
    const outcomes: Promise<string>[] = [];
    let isCalling = false;
    server.fs.onStep(() => {
      const host = server.life?.port.node?.host;
      if (host === undefined || server.opened !== undefined || isCalling) return;
      isCalling = true;
      for (const [label, call] of Object.entries(CALLS)) {
        outcomes.push(
          call(host, topicId).then(
            () => "served",
            (error) => (error instanceof ProglogError ? error.reason : `${label}: ${error}`),
          ),
        );
      }
      isCalling = false;
    });

    await cluster.start(name);

    const distinct = new Set(await cluster.run(Promise.all(outcomes)));
    assert.deepEqual([...distinct], ["STARTING", "served"]);
    assert.deepEqual(server.failures, []);
  });
}
