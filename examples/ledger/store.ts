/** An event store. Each aggregate is one key of the topic of events, and each command is one transaction. */
import { type Log, LogError, type Staged, type Transaction, type TypedTopic } from "proglog";

/** The default deduplication window of a topic. A repeated command is recognized for this long. */
const WINDOW_MS = 24 * 3_600_000;

/** A command breaks a rule of the application. */
export class Refusal extends Error {}

export interface AggregateType<State, Event> {
  /** Returns the state after an event. It is undefined before the first one. */
  evolve(state: State | undefined, event: Event): State | undefined;
  /** The number of events after which the state is saved, as JSON. By default it never is. */
  readonly snapshotEvery?: number;
}

export interface Aggregate<State, Event> {
  /** The state when it was loaded. Undefined if the aggregate does not exist. */
  readonly state: State | undefined;
  append(event: Event): void;
  /** Deletes its events and its snapshot. */
  delete(): void;
}

export interface Command<Event> {
  /** Stages records of other topics, which commit with the events. */
  readonly transaction: Transaction;
  /** Loads an aggregate, at most once. The command commits only if it is then unchanged. */
  load<State>(type: AggregateType<State, Event>, key: string): Promise<Aggregate<State, Event>>;
}

/** Where an event is stored. */
export type Position = Pick<Staged, "partition" | "offset">;

export interface Topics<Event, Snapshot = { state: unknown; nextOffset: number }> {
  readonly events: TypedTopic<Event, Event>;
  readonly snapshots: TypedTopic<Snapshot, Snapshot>;
}

export function createStore<Event>(log: Log, { events, snapshots }: Topics<Event>) {
  async function load<State>(
    transaction: Transaction,
    type: AggregateType<State, Event>,
    key: string,
  ) {
    // An outdated snapshot is still correct, so the commit need not depend on it.
    const [snapshot] = type.snapshotEvery ? await snapshots.latest([key]) : [];
    const history = await transaction.read(events, { key, from: snapshot?.data?.nextOffset });
    let state = snapshot?.data?.state as State | undefined;
    for (const { data, isDeletion } of history)
      state = isDeletion ? undefined : type.evolve(state, data);
    const last = history.at(-1);
    // Within the transaction, a snapshot cannot be saved after its aggregate has been deleted.
    if (last && state && history.length >= (type.snapshotEvery ?? Number.POSITIVE_INFINITY))
      transaction.append(snapshots, { key, value: { state, nextOffset: last.offset + 1 } });
    return { state, changeMs: (last ?? snapshot)?.time.getTime() ?? WINDOW_MS };
  }

  /** Finds the events of a command, among those of each key since a time. */
  async function find(commandId: string, since: ReadonlyMap<string, Date>): Promise<Position[]> {
    const found: Position[] = [];
    for (const [key, from] of since)
      for await (const { id, partition, offset } of events.read({ key, from }))
        if (id?.replace(/\/\d+$/, "") === commandId) found.push({ partition, offset });
    return found;
  }

  /**
   * Calls `decide` until it commits without a conflict. If a command with this ID has been stored, nothing more is.
   *
   * @returns the positions of the command's events, also if it is repeated
   */
  async function execute(
    commandId: string,
    decide: (command: Command<Event>) => Promise<void>,
  ): Promise<Position[]> {
    const loaded = new Map<string, Date>();
    const run = async (transaction: Transaction) => {
      const staged: Staged[] = [];
      const keys = new Set<string>();
      await decide({
        transaction,
        async load(type, key) {
          // A second load would include staged events, which have no offset for a snapshot.
          if (keys.has(key)) throw new TypeError(`The command has already loaded ${key}`);
          keys.add(key);
          const { state, changeMs } = await load(transaction, type, key);
          loaded.set(key, new Date(changeMs - WINDOW_MS));
          let count = 0;
          const stage = (record: { value: Event } | { isDeletion: true }) =>
            staged.push(
              transaction.append(events, { key, ...record }, { id: `${commandId}/${count++}` }),
            );
          return {
            state,
            append: (value) => stage({ value }),
            delete() {
              stage({ isDeletion: true });
              if (type.snapshotEvery) transaction.append(snapshots, { key, isDeletion: true });
            },
          };
        },
      });
      return staged;
    };
    try {
      const staged = await log.transaction(run);
      // The positions can be unknown if the response to the commit was lost.
      if (staged.some(({ offset }) => offset === undefined)) return await find(commandId, loaded);
      return staged.map(({ partition, offset }) => ({ partition, offset }));
    } catch (error) {
      // A repeated command sees its own effects, so it may be refused or decide differently.
      const isPartlyRepeated = error instanceof LogError && error.reason === "DUPLICATE_RECORD";
      const first =
        isPartlyRepeated || error instanceof Refusal ? await find(commandId, loaded) : [];
      if (first.length === 0) throw error;
      return first;
    }
  }

  return { execute };
}
