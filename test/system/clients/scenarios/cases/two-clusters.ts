import { plain, type Scenario, type Step } from "../scenario.ts";

// The other cluster would accept every append: it has the topic, and requires no token.
const CONNECT = { op: "connect", client: "app", via: "addresses", token: null };
const append = (value: string) => ({ op: "append", client: "app", record: { value } });
const warned = (contains: string): Step => ({
  op: "logs",
  client: "app",
  ok: { entries: { hasItem: { level: "warning", text: { contains } } } },
  repeats: true,
});

export const TWO_CLUSTERS: readonly Scenario[] = [
  {
    name: "two clusters: a new client uses the one that most of its addresses lead to",
    isPublic: true,
    isTimed: true,
    steps: [
      { addresses: ["other", "own", "own"] },
      CONNECT,
      append("a"),
      { stored: plain("a") },
      warned("but this client uses cluster"),
    ],
  },
  {
    name: "two clusters: a running client leaves an address that the other one has taken",
    isPublic: true,
    isTimed: true,
    steps: [
      { addresses: ["own", "own", "silent"] },
      CONNECT,
      append("a"),
      { op: "read", client: "app", follow: true, start: "tail" },
      { receive: "tail", values: ["a"] },
      // After a cut connection, a client may stay at the next address, and never meet the other cluster.
      { addresses: ["other", "dead", "dead"] },
      warned("but this client uses cluster"),
      { addresses: ["other", "own", "silent"] },
      append("b"),
      { receive: "tail", values: ["b"] },
      { stored: plain("a", "b") },
    ],
  },
  {
    name: "two clusters: without a majority, a new client waits until one of them is gone",
    isPublic: true,
    isTimed: true,
    steps: [
      { addresses: ["other", "own"] },
      { ...CONNECT, waitForServer: true },
      { ...append("a"), start: "append" },
      warned("the addresses lead to different clusters"),
      { pending: "append" },
      { addresses: ["dead", "own"] },
      { finish: "append" },
      { stored: plain("a") },
    ],
  },
  {
    name: "two clusters: a running client follows most of its addresses to a new cluster",
    isPublic: true,
    isTimed: true,
    steps: [
      { addresses: ["other", "other", "other"] },
      CONNECT,
      append("a"),
      { addresses: ["own", "own", "dead"] },
      // An append on a cut connection has an unknown outcome, and could not be repeated in another cluster.
      { op: "read", client: "app", values: [], repeats: true },
      append("b"),
      { stored: plain("b") },
      warned("addresses now lead to cluster"),
    ],
  },
];
