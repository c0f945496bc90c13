/** `npm run bench`: the comment at the top of each script describes its method, and README.md how to publish figures. */
import { runByName } from "../scripts/by-name.ts";

runByName("bench", {
  compare: ["node bench/compare/run.ts", "proglog's own API against Redis, JetStream and Kafka"],
  kafka: ["node bench/kafka/run.ts", "Kafka's clients against Kafka"],
  calls: ["node bench/calls/run.ts", "Connect's protocols against the reference servers"],
  keys: ["node bench/keys/run.ts", "Reads by key against JetStream"],
  streams: ["node bench/streams/run.ts", "HTTP streams against Electric's server"],
  jobs: ["node bench/jobs/run.ts", "Job queues against BullMQ"],
  pauses: ["node bench/pauses/run.ts", "The pauses that clients see during faults"],
  archive: ["node bench/archive.ts", "Backups and restores"],
  publish: [
    "node bench/report/main.ts",
    "Writes the stored results into the manual and the README",
  ],
  previous: [
    "node bench/previous/run.ts",
    "This version against the previous release, also under faults",
  ],
  groups: ["node bench/groups/run.ts", "Consumer groups"],
  "beside-appends": [
    "node bench/groups/beside-appends.ts",
    "The effect of consumer groups on appends",
  ],
  shares: ["node bench/groups/shares.ts", "Share groups"],
  typescript: ["node bench/append-all.ts", "The TypeScript library"],
  python: ["node bench/python/run.ts", "The Python library"],
  distance: ["node bench/distance.ts", "A distant server"],
  relay: ["node bench/relay.ts", "The PostgreSQL relay"],
  journal: ["bun bench/journal.ts", "Syncs of the journal"],
  "data-size": ["node bench/data-size.ts", "A large topic"],
  "many-topics": ["node bench/rpc/many-topics.ts", "Many topics"],
  idle: ["node bench/rpc/idle.ts", "An idle server"],
  partitions: ["node bench/partitions/run.ts", "Many partitions (see bench/partitions/README.md)"],
  "key-index": ["bun bench/keys/in-process.ts", "The key index, without a server"],
  "key-tails": ["node bench/rpc/keys.ts", "Tails of keys, and keys with many records"],
  "compressed-keys": ["node bench/kafka/keys.ts", "Reads by key from a compressed topic"],
  compaction: ["node bench/compaction.ts", "Compaction"],
  erasure: ["node bench/erasure.ts", "The bytes that erasures and expired keys cost"],
  security: ["node bench/rpc/security.ts", "The cost of access control"],
  traces: ["node bench/rpc/traces.ts", "The cost of tracing"],
  fairness: ["node bench/rpc/fairness.ts", "Isolation from a client that floods the server"],
});
