/** The form of a scenario. README.md describes the requests, and `patterns.ts` how results are compared. */
import type { Admin, GroupSettings, TopicSettings } from "proglog/admin";

export const LANGUAGES = ["typescript", "python", "asyncio", "go"] as const;
export type Language = (typeof LANGUAGES)[number];

/** The time limit of steps and calls. It only ends one that hangs. */
export const PATIENCE_MS = 120_000;

/** The servers' `--batch-records-max`. It is below the size of the libraries' largest batches. */
export const BATCH_RECORDS_MAX = 3_000;

export type Fields = Readonly<Record<string, unknown>>;

export interface NewRecord extends Fields {
  readonly value?: string;
  readonly key?: string;
}

/**
 * In all steps, a text such as `"$first.record.cursor"` stands for a part of what an earlier step has saved with `as`.
 * Predefined are `$topic`, `$advertised` (the servers' own URLs), `$tls` (the files of a client) and `$inOneHourMs`.
 */
export interface Scenario {
  readonly name: string;
  /** The settings with which the runner creates `$topic`, or false if it does not. */
  readonly topic?: TopicSettings | false;
  /** The runner creates a second topic, `$output`, with these settings. */
  readonly output?: TopicSettings;
  /** The runner creates the group `workers` with these settings. */
  readonly group?: GroupSettings;
  /** More fields for the `connect` of the client `main`, which precedes the steps. */
  readonly connect?: Fields;
  /** Runs on three servers instead of one, which takes several times as much CPU time. A scenario with `kill` or `freeze` always does. */
  readonly isClustered?: true;
  /** Runs on the server of `late-outcomes.ts`, where the first topic of a transaction shows it long before the others. */
  readonly hasLateOutcomes?: true;
  /** A token may be left out for this topic. */
  readonly isPublic?: true;
  /** Runs once, with clients in all languages, instead of once for each language. */
  readonly isMixed?: true;
  /** It fails if calls take seconds, so no other scenario uses the server and the drivers meanwhile. */
  readonly isTimed?: true;
  readonly steps: readonly Step[];
}

/** Without `error`, the request must succeed. */
export interface Outcome {
  readonly ok?: unknown;
  readonly error?: unknown;
  /** All events of the request. */
  readonly events?: unknown;
  /** The values of the records that it has read, in order. */
  readonly values?: readonly (string | undefined)[];
  /** The same, but in order only within each key. */
  readonly byKey?: readonly NewRecord[];
  /** Saves the result, with its `events`. */
  readonly as?: string;
}

/**
 * A request to a driver. `client` defaults to `main`, `topic` to `$topic`, and `group` to `workers`. `connect` gets the
 * administrator's token and a long `timeoutMs` unless it has its own, and takes `language` and `via`: `"dead-first"`, `"follower"`,
 * `"follower-first"`, `"limited"`, `"proxy-first"` (then the servers' own addresses), `"released"`, `"stale"`, `"stale-first"`, `"tls"` or `"unarchived"`.
 */
export interface Request extends Outcome, Fields {
  readonly op: string;
  /** Continues with the next step at once. Later steps refer to the request by this name. */
  readonly start?: string;
  /** Repeats the request until it has the expected outcome. */
  readonly repeats?: true;
}

export type Step =
  | Request
  /** Waits for the end of a request. */
  | ({ readonly finish: string } & Outcome)
  /** Checks that a request has not ended. */
  | { readonly pending: string }
  /** Stops a read or a worker, and waits for its end. With `waits: false`, only asks it to stop. */
  | { readonly cancel: string; readonly waits?: false }
  /** Waits for the next event of a request. */
  | { readonly next: string; readonly event?: unknown; readonly as?: string }
  /** Checks all events that a request has had so far. */
  | { readonly seen: string; readonly events: unknown }
  /** Waits for the next records of a read. */
  | { readonly receive: string; readonly values: readonly (string | undefined)[] }
  | { readonly receive: string; readonly byKey: readonly NewRecord[] }
  /** Answers the call that `next` has last taken from a request. */
  | { readonly reply: string; readonly with?: Fields }
  /** From now on, the handlers of these workers return at once, or wait for `reply` again. */
  | { readonly serve: readonly string[] }
  | { readonly hold: readonly string[] }
  /** Waits until the group is done, and checks that the workers got these records, each key in order and one at a time. */
  | { readonly handled: readonly NewRecord[]; readonly mayRepeat?: true }
  /** Runs a worker with these fields until the group has no lag. The fatal value kills its process, which is then replaced. */
  | { readonly supervise: Fields; readonly fatalValue: string; readonly crashesMax: number }
  /** A Kafka producer appends this record in a transaction that stays open. It needs a single server. */
  | { readonly leaveOpen: { readonly key: string; readonly value?: string } }
  /** It commits that transaction. */
  | { readonly commitOpen: true }
  /** The runner appends these records. */
  | { readonly given: readonly (NewRecord | string)[] }
  /** Waits until the topic has as many records, and compares them in order, or by key if it is partitioned. */
  | { readonly stored: readonly NewRecord[] }
  | { readonly storedAtLeast: number }
  /** The runner calls `proglog/admin`. With `until`, it does so until the result matches. */
  | {
      readonly admin: keyof Admin;
      readonly args: readonly unknown[];
      readonly until?: unknown;
      readonly as?: string;
    }
  /** Creates a token, and waits until every server knows it. Saves its `name` and `secret`. */
  | { readonly createToken: Parameters<Admin["createToken"]>[1]; readonly as: string }
  /** Cuts all connections of the proxy, which then relays or refuses new ones, or acts like a server at its connection limit. */
  | { readonly proxy: "pass" | "refuse" | "full" }
  /** The proxy relays only requests, and keeps its connections open. */
  | { readonly proxy: "drop-responses"; readonly afterBytes?: number }
  /** The proxy relays nothing from the first server or the topic's leader, not even a handshake. */
  | { readonly proxy: "silence"; readonly of?: "leader" }
  /** Sets the cluster to which each address of `via: "addresses"` leads, and cuts their connections. Both have the topic. */
  | { readonly addresses: readonly ("own" | "other" | "dead" | "silent")[] }
  /** Checks how many bytes the proxy has relayed in both directions together. */
  | { readonly relayedBytes: readonly [min: number, max: number] }
  /** Holds back the next request that contains this text, which by default is the name of partition 0. */
  | { readonly request: "hold"; readonly containing?: string }
  /** Waits until a request is held back, or relays it. */
  | { readonly request: "await" | "release" }
  /** Repeats these steps until all succeed. This is for steps that must fit within a client's timeout. */
  | { readonly repeat: readonly Step[] }
  /**
   * Appends until a record bypasses the proxy (`advertised`) or goes through it to the leader (`listed`), or checks that
   * each of many goes through it to a follower (`forwarded`).
   */
  | { readonly route: "advertised" | "listed" | "forwarded" }
  /** Waits for the other languages, and then does this once for all their topics. */
  | { readonly together: Shared }
  | { readonly pauseMs: number };

/** `kill` ends the server that leads the topics, and to which the clients are connected, with SIGKILL. `freeze` sends it SIGSTOP. */
export type Shared = "backup" | "restore" | "freeze" | "kill";

export function sharesFault({ steps }: Scenario, fault: Shared): boolean {
  return steps.some((step) => "together" in step && step.together === fault);
}

export function serverFaultOf(scenario: Scenario): Shared | undefined {
  return (["freeze", "kill"] as const).find((fault) => sharesFault(scenario, fault));
}

/** Records with the values `PREFIX0`, `PREFIX1` and so on, which take turns at `keyCount` keys. */
export function numbered(prefix: string, count: number, keyCount = 0): NewRecord[] {
  return Array.from({ length: count }, (_, at) => ({
    value: `${prefix}${at}`,
    ...(keyCount > 0 && { key: `k${at % keyCount}` }),
  }));
}

export function plain(...values: string[]): NewRecord[] {
  return values.map((value) => ({ value }));
}

/** Records whose key is the first letter of their value. */
export function keyed(...values: string[]): NewRecord[] {
  return values.map((value) => ({ key: value.charAt(0), value }));
}

export function valuesOf(records: readonly NewRecord[]): (string | undefined)[] {
  return records.map(({ value }) => value);
}

/** Opens the connection and the producer. It may be repeated, because a short timeout can expire on a busy machine. */
export function warmUp(value: string): Request {
  return { op: "append", record: { value, id: value }, repeats: true };
}
