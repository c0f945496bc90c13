import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { Outcome } from "../../../../../src/gen/proglog/v1/group_service_pb.ts";
import { openSimulatedServer } from "../../../../../src/testing/open-server.ts";
import { PassingCore } from "../../../../../src/testing/passing-core.ts";
import { isRunning, Machine } from "../../../../../src/testing/sim-machine.ts";
import { SimPort } from "../../../../../src/testing/sim-port.ts";
import type { ActorContext } from "../actor-context.ts";
import { Host, RETENTION_INTERVAL_MS } from "../cluster.ts";
import { type Entry, fromWire } from "../history.ts";

/** A topic or a partition as its readers see it. */
export interface RestoredLog {
  readonly firstOffset: number;
  readonly nextOffset: number;
  readonly records: readonly Entry[];
  /** As in `Moment`. */
  readonly groups: ReadonlyMap<string, number>;
  readonly protectedCount: number;
}

/** A new cluster of one server, into which an archive is restored. */
export class Spare {
  readonly machine: Machine;
  /** The machine on which the operator works. */
  readonly host: Host;
  readonly #world: ActorContext;
  readonly #admin: ServerConnection;

  /** @param isOpen it has no access control until it gets a token */
  constructor(world: ActorContext, name: string, isOpen = false) {
    const { clock, network, core } = world.cluster;
    this.#world = world;
    this.machine = new Machine({
      name,
      seed: world.integer(1, 2 ** 31),
      clock,
      network,
      join: [],
      bootstrapExpect: 0,
      report: world.report,
      trace: () => {},
      makeCore: () => new PassingCore(core),
      openServer: (parts) =>
        openSimulatedServer(parts, {
          access: (node) => world.cluster.accessOf(parts, node, !isOpen),
        }),
      networkOf: (port) => port,
      settings: { retentionIntervalMs: RETENTION_INTERVAL_MS },
    });
    const port = new SimPort(network, { name: `${name}-user`, address: `${name}-user`, clock });
    this.host = new Host(port, [`http://${this.machine.address}`]);
    this.#admin = this.host.services(world.cluster.administratorToken);
  }

  async start(): Promise<void> {
    this.machine.start();
    while (!isRunning(this.machine)) await this.#world.sleep(20);
  }

  close(): void {
    this.machine.kill();
    this.#world.cluster.network.disconnect(this.host.port);
  }

  async isOpen(): Promise<boolean> {
    return (await this.#admin.access.whoAmI({})).unguarded;
  }

  async tokenNames(): Promise<string[]> {
    const { tokens } = await this.#admin.access.listTokens({ pageSize: 1_000 });
    return tokens.map(({ name }) => name);
  }

  /** The partitions of each topic, by its name. A partition that cannot be read is undefined. */
  async readAll(): Promise<Map<string, (RestoredLog | undefined)[]>> {
    const found = new Map<string, (RestoredLog | undefined)[]>();
    for (const { name, effectiveSettings } of await this.#admin.listTopics()) {
      const { partitions = 1, compaction, conflictWindowRecords = 0 } = effectiveSettings ?? {};
      const protectedCount = compaction ? conflictWindowRecords : Number.POSITIVE_INFINITY;
      const logs: (RestoredLog | undefined)[] = [];
      for (let at = 0; at < Math.max(1, partitions); at += 1) {
        const topic = partitions > 1 ? `${name}~${at}` : name;
        const { value } = await this.#world.attempt(() => this.#read(topic));
        logs.push(value && { ...value, protectedCount });
      }
      found.set(name, logs);
    }
    return found;
  }

  async kafkaOffsetOf(topic: string, group: string): Promise<number> {
    const { groups } = await this.#admin.groups.listKafkaGroups({ topic });
    if (!groups.some(({ name }) => name === group)) return 0;
    const { partitions } = await this.#admin.groups.getKafkaGroup({ topic, group });
    return Number(partitions[0]?.status?.committedOffset ?? 0);
  }

  /** Finishes the work of a group in one partition. @returns the IDs of the records that it still had to process */
  async drain(topic: string, group: string, endOffset: number): Promise<Set<string>> {
    const { groups } = this.#admin;
    const call = { topic, group, member: "after-restore" };
    const ids = new Set<string>();
    let sequence = 0n;
    const step = async () => {
      sequence += 2n;
      const { records, deliveryId } = await groups.receive({
        ...call,
        sequence: sequence - 1n,
        maxRecords: 1_000,
      });
      for (const { record } of records) ids.add(fromWire(0, 0, record?.record).content);
      const offsets = records.flatMap(({ record }) => record?.offset ?? []);
      const settlements =
        records.length > 0 ? [{ deliveryId, offsets, outcome: Outcome.DONE }] : [];
      await groups.settle({ ...call, sequence, settlements });
      const { status } = (await groups.getGroup({ topic, group })).group ?? {};
      const offset = Number(status?.oldestOpenOffset);
      return offset >= endOffset ? undefined : `it is at ${offset} of ${endOffset}`;
    };
    await this.#world.insist(`finish the restored group ${group} in ${topic}`, step, true);
    return ids;
  }

  async #read(topic: string): Promise<Omit<RestoredLog, "protectedCount">> {
    const { log, topics, groups } = this.#admin;
    const records: Entry[] = [];
    const { status } = await topics.getTopic({ topic });
    const [firstOffset, nextOffset] = [Number(status?.firstOffset), Number(status?.nextOffset)];
    let [offset, cleanOffset] = [BigInt(firstOffset), 0n];
    do {
      const start = { case: "offset", value: offset } as const;
      const response = await log.consume({ topic, start, cleanOffset, maxRecords: 10_000 });
      for (const one of response.records)
        records.push(fromWire(one.offset, one.appendTimeUnixUs, one.record));
      [offset, cleanOffset] = [response.resumeOffset, response.cleanOffset];
    } while (offset < nextOffset);
    const listed = (await groups.listGroups({ topic })).groups;
    const positions = listed.map(
      (one) => [one.name, Number(one.status?.oldestOpenOffset)] as const,
    );
    return { firstOffset, nextOffset, records, groups: new Map(positions) };
  }
}
