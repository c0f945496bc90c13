import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { Outcome } from "../../../../../src/gen/proglog/v1/group_service_pb.ts";
import type { ActorContext } from "../actor-context.ts";
import { type Entry, fromWire } from "../history.ts";

/** Records whose response or settlement is lost for good wait for their lease. */
const ATTEMPTS_MAX = 3;

/** @returns false if the handler fails */
type Handle = (entry: Entry, partition: number | undefined, attempt: number) => Promise<boolean>;

/** A member of a consumer group that has only a generated client, and always names the whole topic. */
export class TopicMember {
  readonly #world: ActorContext;
  readonly #groups: ServerConnection["groups"];
  readonly #names: { readonly topic: string; readonly group: string; readonly member: string };
  readonly #handle: Handle;
  #sequence = 0n;

  constructor(
    world: ActorContext,
    { groups }: ServerConnection,
    names: { readonly topic: string; readonly group: string },
    handle: Handle,
  ) {
    this.#world = world;
    this.#groups = groups;
    this.#names = { ...names, member: "by-name" };
    this.#handle = handle;
  }

  /** Receives a few records, handles them up to the first that fails, and settles them. */
  async step(): Promise<void> {
    this.#sequence += 1n;
    const call = { ...this.#names, sequence: this.#sequence };
    const request = { ...call, maxRecords: 3, wait: { seconds: 1n } };
    const response = await this.#retrying(() => this.#groups.receive(request));
    if (response === undefined || response.records.length === 0) return;
    const { deliveryId, partition, records, topicId } = response;
    const settlements: { deliveryId: bigint; offsets: bigint[]; outcome: Outcome }[] = [];
    let outcome: Outcome = Outcome.DONE;
    for (const { attempt, record } of records) {
      const { appendTimeUnixUs = 0n, offset = 0n } = record ?? {};
      const entry = fromWire(offset, appendTimeUnixUs, record?.record);
      if (outcome !== Outcome.DONE) outcome = Outcome.RELEASED;
      else if (!(await this.#handle(entry, partition, attempt))) outcome = Outcome.FAILED;
      settlements.push({ deliveryId, offsets: [offset], outcome });
    }
    const settle = () => this.#groups.settle({ ...call, topicId, settlements });
    const settled = await this.#retrying(settle);
    if (settled?.lostCount === 0 && partition !== undefined)
      this.#world.count("group records settled by the topic's name");
  }

  async #retrying<Response>(call: () => Promise<Response>): Promise<Response | undefined> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const { value } = await this.#world.attempt(call);
      if (value !== undefined) return value;
      await this.#world.sleep(100, 500);
    }
    return undefined;
  }
}
