import type { TransportName } from "./ways.ts";

/** What a page needs to know to call a server. */
export interface Target {
  /** Of the client, which `check` is called with. */
  readonly name: string;
  readonly baseUrl: string;
  readonly transport: TransportName;
  readonly isHttp2: boolean;
}

/** The functions that page.ts puts on `globalThis`, for the tests to call. */
export interface PageApi {
  /** Makes a client. */
  open(target: Target): void;
  /** Rejects when the check fails. */
  check(client: string, name: string): Promise<void>;
  /**
   * Tries to write to the topic `default` and to read it, by every way a script has.
   *
   * @returns what got through: nothing, for a page that is not allowed to call
   */
  intrude(baseUrl: string): Promise<readonly string[]>;
}

/** What the tests give to the page. */
export interface TestApi {
  /** Resolves when the server was killed and started again. */
  restart(client: string): Promise<void>;
}

/** The global object of both sides, as the other one sees it. */
export type PageGlobal = PageApi & TestApi;
