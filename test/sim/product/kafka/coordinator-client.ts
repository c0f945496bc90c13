import type { KafkaCodeName } from "../../../../src/base/kafka-errors.ts";
import { FIND_COORDINATOR } from "../../../../src/kafka/gen/messages.ts";
import type { ApiSpec, Init } from "../../../../src/kafka/wire/schema.ts";
import { TIMEOUT_MS } from "../cluster.ts";
import { codeOf, type KafkaClient } from "./client.ts";

/** After these, a client looks for the coordinator again. */
const MOVED: readonly KafkaCodeName[] = [
  "NOT_COORDINATOR",
  "COORDINATOR_NOT_AVAILABLE",
  "COORDINATOR_LOAD_IN_PROGRESS",
];

/** Finds and calls the coordinator of one group. */
export class CoordinatorClient {
  readonly client: KafkaClient;
  /** The address of the coordinator; undefined if it must be looked up. */
  coordinator: string | undefined;
  readonly #groupId: string;

  constructor(client: KafkaClient, groupId: string) {
    this.client = client;
    this.#groupId = groupId;
  }

  /** Sends a request to the coordinator. @returns undefined if no response has arrived */
  async call<Request, Response>(
    spec: ApiSpec<Request, Response>,
    request: NoInfer<Init<Request>>,
    timeoutMs = TIMEOUT_MS,
  ): Promise<Response | undefined> {
    this.coordinator ??= await this.#findCoordinator();
    if (this.coordinator === undefined) return undefined;
    const options = { timeoutMs, purpose: "coordinator" };
    const response = await this.client.call(this.coordinator, spec, request, options);
    if (response === undefined) this.coordinator = undefined;
    return response;
  }

  /** Handles the errors that every group API may have, and reports those that are not `expected`. */
  judge(
    what: string,
    result: { readonly errorCode: number } | undefined,
    expected: readonly KafkaCodeName[] = [],
  ): KafkaCodeName | "retry" {
    if (result === undefined) return "retry";
    const code = codeOf(result);
    this.client.world.trace(`${what} in group ${this.#groupId} at ${this.coordinator}: ${code}`);
    if (MOVED.includes(code)) {
      this.coordinator = undefined;
      return "retry";
    }
    if (code !== "NONE") this.client.expect(`${what} in group ${this.#groupId}`, code, expected);
    return code;
  }

  async #findCoordinator(): Promise<string | undefined> {
    const { address } = this.client.world.pick(this.client.world.cluster.machines);
    const request = { coordinatorKeys: [this.#groupId] };
    const response = await this.client.call(address, FIND_COORDINATOR, request, {
      purpose: "metadata",
    });
    const found = response?.coordinators[0];
    const code = this.judge("FindCoordinator", found);
    return code === "NONE" ? `${found?.host}:${found?.port}` : undefined;
  }
}
