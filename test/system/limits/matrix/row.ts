import type { Scene } from "./scene.ts";

/*
 * The vocabulary of the limits matrix. A protocol is a file of rows, and each row has a sender that knows the protocol.
 * test/system/limits/README.md says how to add one.
 */

export const MANNERS = [
  /** All requests are sent whole, and their responses are read. */
  "at once",
  /** Each request stops before its last byte. */
  "slowly",
  /** All requests are sent whole, and no response is read. */
  "unread",
] as const;
export type Manner = (typeof MANNERS)[number];

export interface Caller {
  /** A stranger has no credentials and no grant. An anonymous caller has no credentials either, but it has grants. */
  readonly name: "stranger" | "anonymous" | "end user" | "token";
  /** A token or a JWT. */
  readonly secret?: string;
}

/** The most expensive valid request of a method. A method with several kinds of cost has several rows. */
export interface Row {
  readonly name: string;
  /** The keys of `ACCESS_RULES` that the row covers. */
  readonly entrances: readonly string[];
  /**
   * How many requests each caller sends in CI: enough to hold several megabytes if they were not counted. Each
   * caller is then measured by itself. Without it the request is cheap, so all callers send a few together.
   */
  readonly count?: number | undefined;
  /** The request waits, or its response does not end. */
  readonly waits?: boolean | undefined;
  /** The outcomes of a request that is authorized and within the limits. Default: "ok". */
  readonly expected?: RegExp | undefined;
  /** Creates the state that the request needs, and encodes it. */
  prepare(scene: Scene): Sender | Promise<Sender>;
}

export interface Sender {
  /** The number of encodings, which the requests of a flood use in turn. */
  readonly encodingCount: number;
  /** The size of the largest body, if the sender knows it. */
  readonly requestBytes?: number;
  /** Begins to send `count` requests on new connections. */
  send(caller: Caller, manner: Manner, count: number): Flood | Promise<Flood>;
}

/** The requests of one caller. */
export interface Flood {
  /** One for each response that has been read to its end. */
  readonly outcomes: readonly Outcome[];
  /** A number that grows whenever the flood sends or receives something. */
  readonly progress: number;
  /** Closes its connections. */
  close(): void;
}

export interface Outcome {
  /**
   * "ok"; "closed" if the server has reset the request or closed its connection; "denied" if the caller lacks access;
   * "limited" if a limit has refused the request; otherwise the protocol's name of the error.
   */
  readonly kind: string;
  /** The text of an error. Undefined if the protocol has no place for one. */
  readonly message?: string | undefined;
}
