import type { CallKind } from "../../../../../src/cluster/transactions/messages.ts";
import { PartitionCalls } from "../../../../../src/cluster/transactions/partition-calls.ts";
import { Replica } from "../../../../../src/raft/replica.ts";
import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import type { ProposedCommand } from "../../../../../src/topics/state/commands.ts";
import type { TransactionCommand } from "../../../../../src/topics/transactions/commands.ts";
import type { ActorContext } from "../actor-context.ts";
import type { Cluster } from "../cluster.ts";
import { replace, type Undo } from "../process.ts";

/** A moment in a transaction: before or after a call to a partition, or before or after a command is replicated. */
export interface Step {
  readonly name:
    | `${"request" | "response"} ${CallKind}`
    | `${"proposed" | "applied"} ${TransactionCommand["kind"] | "append"}`;
  /** For a request: sends it once more, as an attempt that the network has delayed. */
  readonly repeat?: () => Promise<unknown>;
}

/** A request or a response is held until the result resolves. */
export type OnStep = (step: Step) => Promise<void> | undefined;

/** Makes the servers report their steps to `Cluster.onStep`. */
export function observeSteps(cluster: Cluster): Undo {
  const { call } = PartitionCalls.prototype;
  const { propose } = Replica.prototype;
  const undoCalls = replace(PartitionCalls.prototype, {
    async call(this: PartitionCalls, ...values: Parameters<typeof call>) {
      const [, kind] = values;
      const send = () => call.apply(this, values);
      await cluster.onStep({ name: `request ${kind}`, repeat: () => Promise.allSettled([send()]) });
      const response = await send();
      await cluster.onStep({ name: `response ${kind}` });
      return response;
    },
  });
  const undoProposals = replace(Replica.prototype, {
    propose(this: typeof Replica.prototype, ...values: Parameters<typeof propose>) {
      const result = propose.apply(this, values);
      const kind = kindOf(values[0]);
      if (kind === undefined) return result;
      const report = (name: Step["name"]) => void cluster.onStep({ name });
      // By then the entry is on its way to the followers.
      cluster.clock.schedule(0.05, () => report(`proposed ${kind}`));
      result.then(
        () => report(`applied ${kind}`),
        () => {},
      );
      return result;
    },
  });
  return () => {
    undoProposals();
    undoCalls();
  };
}

function kindOf(command: ProposedCommand) {
  if (command.kind === "transaction") return command.command.kind;
  return command.kind === "append" && command.transaction !== undefined ? "append" : undefined;
}

/** Each makes a server lose its leaderships, and returns what repairs it. */
export const FAIL_OVERS = {
  "loses power"({ witness }, machine) {
    // No other replica may have applied yet what this one has applied in the present turn.
    witness.look();
    machine.crash();
    return () => machine.start();
  },
  "is cut off": ({ cluster }, machine) => cluster.isolate(machine),
  "hears no peer": ({ cluster }, machine) => cluster.isolate(machine, true),
} satisfies Record<string, (world: ActorContext, machine: Machine) => () => void>;
