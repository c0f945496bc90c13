import assert from "node:assert/strict";
import type { Client, Feature } from "./clients.ts";
import type { Driver, NewRecord, Operation, Response, Security } from "./driver.ts";

/** One check that every client runs, unless it lacks a feature. */
export interface Step<Servers> {
  readonly name: string;
  readonly needs?: Feature | undefined;
  /** The clients that run this step. Default: all. */
  readonly clients?: readonly string[];
  /** The clients that fail this step without their workaround, and how. They also run it that way. */
  readonly knownFailures?: Readonly<Record<string, RegExp>>;
  run(session: Session, servers: Servers): Promise<void>;
}

/** Ends the name of a check in which a client lacks its workaround. */
export const WITH_DEFAULTS = " with its defaults";

/** Returns the name of a step's topic and group, which is also its client ID. */
export function sessionName(client: Client, step: string): string {
  return `${client.name}-${step.replaceAll(/\W+/g, "-")}`;
}

/** A client during one step. */
export class Session {
  readonly name: string;
  readonly #client: Client;
  readonly #driver: Driver;
  readonly #brokers: readonly string[];
  readonly #withoutWorkaround: boolean;

  constructor(client: Client, driver: Driver, step: string, brokers: readonly string[]) {
    this.#withoutWorkaround = step.endsWith(WITH_DEFAULTS);
    this.name = sessionName(client, step);
    this.#client = client;
    this.#driver = driver;
    this.#brokers = brokers;
  }

  has(feature: Feature): boolean {
    return !this.#client.lacks.includes(feature);
  }

  /** @throws if the client reports an error */
  async perform(operation: Operation & Overrides): Promise<Response> {
    const response = await this.#send(operation);
    assert.ok(response.error === undefined, `"${operation.operation}" failed: ${response.error}`);
    return response;
  }

  /** @throws unless the client reports an error that matches */
  async expectError(operation: Operation & Overrides, expected: RegExp): Promise<void> {
    const { error } = await this.#send(operation);
    assert.ok(error !== undefined, `"${operation.operation}" succeeded`);
    assert.match(error, expected);
  }

  #send(operation: Operation & Overrides): Promise<Response> {
    const { name } = this;
    return this.#driver.perform({
      brokers: this.#brokers,
      clientId: name,
      topic: name,
      ...(this.#withoutWorkaround && { withoutWorkaround: true }),
      ...operation,
    });
  }
}

interface Overrides {
  readonly topic?: string;
  readonly security?: Security;
}

/** Returns a record for partition 0, without a key or headers. */
export function plainRecord(value: string | null): NewRecord {
  return { partition: 0, key: null, value, headers: [] };
}
