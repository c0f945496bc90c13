import { numbered, plain, type Scenario } from "../scenario.ts";

/** With one replica, the leader stays where it is. */
const PINNED = { replicationFactor: 1 };
const MAY_USE = { grants: [{ actions: ["produce", "consume"], topic: "$topic" }] } as const;
const MANY = numbered("r", 2_000);
const REFUSED = { kind: "log", mayBeDone: false, isRetryable: false };

export const CONNECTIONS: readonly Scenario[] = [
  {
    name: "a server of the previous release is called too old",
    // The first run builds that release, which blocks the runner.
    isTimed: true,
    connect: { via: "released", token: null, waitForServer: true },
    steps: [
      { op: "append", record: { value: "a" } },
      { op: "appendAll", records: plain("a") },
      { op: "read", follow: true },
      { op: "latest", keys: ["a"] },
      { op: "work" },
      { op: "createTopic", ifExists: "keep", settings: {} },
    ].map((request) => ({
      ...request,
      topic: "default",
      error: {
        ...REFUSED,
        reason: "SERVER_TOO_OLD",
        message: { contains: "too old for this client" },
      },
    })),
  },
  {
    name: "a client passes over a dead address",
    group: {},
    steps: [
      ...["writer", "reader", "worker", "admin"].map((client) => ({
        op: "connect",
        client,
        via: "dead-first",
      })),
      { op: "append", client: "writer", record: { value: "a" } },
      { op: "read", client: "reader", values: ["a"] },
      { op: "getGroup", client: "admin", ok: { lag: 1 } },
      { op: "work", client: "worker", start: "worker" },
      { next: "worker" },
    ],
  },
  {
    name: "a read or worker that reaches no server fails, unless it is told to wait",
    group: {},
    steps: [
      { given: plain("a") },
      { proxy: "refuse" },
      { op: "connect", client: "patient", waitForServer: true },
      { op: "read", client: "patient", follow: true, start: "tail" },
      { op: "work", client: "patient", start: "worker" },
      { op: "read", follow: true, error: { kind: "log", code: "unavailable", reason: null } },
      { op: "work", error: { kind: "log", code: "unavailable" } },
      { proxy: "pass" },
      { receive: "tail", values: ["a"] },
      { next: "worker" },
    ],
  },
  {
    name: "without a token, calls go straight to the leader's advertised address, unless that is turned off",
    isClustered: true,
    topic: PINNED,
    isPublic: true,
    connect: { via: "follower", token: null },
    steps: [
      { route: "advertised" },
      { op: "close" },
      { op: "connect", via: "follower", token: null, direct: false },
      { route: "forwarded" },
    ],
  },
  {
    name: "calls with a token go to an advertised address only if it is trusted",
    isClustered: true,
    topic: PINNED,
    connect: { via: "follower" },
    steps: [
      { route: "forwarded" },
      { op: "close" },
      { op: "connect", via: "follower", direct: [] },
      { route: "forwarded" },
      { op: "close" },
      { op: "connect", via: "follower", direct: "$advertised" },
      { route: "advertised" },
    ],
  },
  {
    name: "calls go straight to a listed leader, and through a follower again when it falls silent",
    isClustered: true,
    topic: PINNED,
    connect: { via: "follower-first" },
    steps: [
      { route: "listed" },
      { proxy: "silence", of: "leader" },
      { op: "append", record: { key: "silent", value: "once" } },
      { proxy: "pass" },
      { op: "read", key: "silent", values: ["once"] },
    ],
  },
  {
    name: "calls that stay over a rate limit fail with its name",
    isTimed: true,
    connect: { token: null },
    steps: [
      { createToken: { ...MAY_USE, limits: { recordsPerSecond: 1 } }, as: "token" },
      { op: "connect", client: "patient", token: "$token.secret" },
      { given: MANY },
      { op: "read", client: "patient", limit: 1 },
      { op: "connect", client: "limited", token: "$token.secret", timeoutMs: 500 },
      // On a busy machine, even the first attempt may time out.
      ...[
        { op: "append", record: { value: "a" } },
        { op: "appendAll", records: MANY },
        { op: "latest", keys: ["a"] },
      ].map((call) => ({
        ...call,
        client: "limited",
        repeats: true as const,
        error: { reason: "RATE_LIMITED", message: { contains: "limit of 1 records per second" } },
      })),
    ],
  },
  {
    name: "appends are batched, and wait when the caller exceeds its rate limit",
    connect: { token: null },
    steps: [
      { createToken: { ...MAY_USE, limits: { callsPerSecond: 5 } }, as: "token" },
      { op: "connect", client: "limited", token: "$token.secret", direct: false },
      // With a call for each record, this would take longer than the timeout.
      {
        op: "appendEach",
        client: "limited",
        records: MANY,
        ok: { results: { each: { error: null } } },
      },
      ...numbered("single", 10).map((record) => ({ op: "append", client: "limited", record })),
      { stored: [...MANY, ...numbered("single", 10)] },
    ],
  },
  {
    name: "missing, invalid and insufficient credentials are final errors",
    connect: { token: null },
    steps: [
      {
        op: "append",
        record: { value: "a" },
        error: { ...REFUSED, code: "unauthenticated", reason: "CREDENTIALS_MISSING" },
      },
      { op: "connect", client: "forger", token: "no-such-token" },
      {
        op: "read",
        client: "forger",
        error: { reason: "CREDENTIALS_INVALID", isRetryable: false },
      },
      { createToken: { grants: [{ actions: ["read"], topic: "$topic" }] }, as: "token" },
      { op: "connect", client: "reader", token: "$token.secret" },
      { op: "read", client: "reader", values: [] },
      {
        op: "append",
        client: "reader",
        record: { value: "a" },
        error: { ...REFUSED, code: "permission_denied", reason: "ACCESS_DENIED" },
      },
    ],
  },
  {
    name: "when a token expires, a client continues only if its token function has a new one",
    group: {},
    steps: [
      { createToken: MAY_USE, as: "old" },
      { createToken: MAY_USE, as: "new" },
      { op: "connect", client: "fixed", token: "$old.secret" },
      { op: "connect", client: "renewing", token: "$old.secret", isTokenFunction: true },
      { op: "append", client: "renewing", record: { value: "before" } },
      { op: "read", client: "fixed", follow: true, start: "fixed" },
      { op: "read", client: "renewing", follow: true, start: "renewing" },
      { op: "work", client: "renewing", start: "worker" },
      { receive: "fixed", values: ["before"] },
      { receive: "renewing", values: ["before"] },
      { serve: ["worker"] },
      { handled: plain("before") },
      { op: "setToken", client: "renewing", token: "$new.secret" },
      { admin: "replaceToken", args: ["$old.name", { oldTtl: "1s" }] },
      { finish: "fixed", error: { code: "unauthenticated" } },
      {
        op: "append",
        client: "fixed",
        record: { value: "expired" },
        error: { ...REFUSED, code: "unauthenticated" },
      },
      // The server also ends the worker's long poll, within a second.
      { pauseMs: 1_500 },
      { op: "append", client: "renewing", record: { value: "after" } },
      { receive: "renewing", values: ["after"] },
      { handled: plain("before", "after") },
    ],
  },
  {
    name: "TLS needs the server's CA and a client certificate",
    topic: false,
    connect: { via: "tls", token: null, tls: "$tls" },
    steps: [
      { op: "createTopic", ifExists: "fail", settings: {} },
      { op: "append", record: { value: "secret" } },
      { op: "read", values: ["secret"] },
      {
        op: "connect",
        client: "anonymous",
        via: "tls",
        token: null,
        tls: { caFile: "$tls.caFile" },
      },
      { op: "read", client: "anonymous", error: { kind: "log" }, values: [] },
      { op: "connect", client: "distrustful", via: "tls", token: null },
      { op: "read", client: "distrustful", error: { kind: "log" }, values: [] },
    ],
  },
];
