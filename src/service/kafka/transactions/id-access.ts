import {
  ANONYMOUS,
  type Caller,
  denied,
  mayDo,
  mayKnow,
  quoted,
  refusal,
  refusalOf,
  writerOf,
} from "../../../access/caller.ts";
import { ACTIONS } from "../../../access/grants.ts";
import type { ProglogError } from "../../../base/errors.ts";
import { topicOfName } from "../../../base/partitions.ts";
import type { ClusterView } from "../../../cluster/cluster-view.ts";
import { ownerFor } from "../../../topics/producers/producer-owners.ts";
import type { UsedTopic } from "../../../topics/transactions/commands.ts";
import type { TransactionalId } from "../../../topics/transactions/transactional-ids.ts";
import type { RequestContext } from "../../context.ts";

/** The scope of an ID that was initialized while access control was off. */
const UNGUARDED = "unguarded";
/** The scope of a caller whose grants do not say what it may do. It matches no other. */
const PRIVATE = "private";

export function ownerOf({ access: { caller } }: RequestContext): string {
  return caller === undefined ? ANONYMOUS : writerOf(caller);
}

/** Decides for one request. Transactional IDs have no grants of their own, so access follows from their topics. */
export class IdAccess {
  readonly #view: ClusterView;
  readonly #context: RequestContext;
  #scope: string | undefined;

  constructor(view: ClusterView, context: RequestContext) {
    this.#view = view;
    this.#context = context;
  }

  /** Equal for callers that may produce to the same topics, such as an application's old and new token. */
  get scope(): string {
    const { caller, isAnonymous } = this.#context.access;
    if (caller === undefined || (caller.kind === "anonymous" && !isAnonymous)) return UNGUARDED;
    this.#scope ??= scopeOf(caller);
    return this.#scope;
  }

  /** Whether the caller may initialize the ID, end its transaction, and see it. */
  mayUse(id: TransactionalId): boolean {
    const { caller, isAnonymous } = this.#context.access;
    if (caller === undefined) return true;
    // Without access control all callers are anonymous, so the owner of such an ID proves nothing.
    if (id.scope !== UNGUARDED) {
      if (id.owner === writerOf(caller)) return true;
      // Strangers share the grants of these callers.
      if (isAnonymous || caller.isEndUser) return false;
    }
    // A policy that allows all topics in general can still deny some, so only grants count here.
    if (caller.grants.allows("produce")) return true;
    const isGranted = ({ isSource, topic }: UsedTopic) =>
      mayDo(caller, isSource ? "consume" : "produce", topic);
    if (id.topics.length > 0 && id.topics.every(isGranted)) return true;
    const isSuccessor =
      id.scope === UNGUARDED
        ? id.topics.length === 0 || id.topics.some((one) => !one.isSource && isGranted(one))
        : id.scope !== PRIVATE && id.scope === this.scope;
    // The owner may have had other grants when it began the open transaction.
    return (
      isSuccessor &&
      outputsOf(this.#view, id).every((name) => mayDo(caller, "produce", topicOfName(name)))
    );
  }

  mayKnow(topic: string): boolean {
    const { caller } = this.#context.access;
    return caller === undefined || mayKnow(caller, topic);
  }

  /** The error names no topic, because the caller may not know of it. */
  readonly needId = (id: TransactionalId): void => {
    if (this.mayUse(id)) return;
    const deed = `use transactional ID ${quoted(id.name)}`;
    this.#refuse((caller) => refusal(caller, deed, "lacks the permissions of its owner", {}));
  };

  readonly needTopic = (topic: string): void => {
    this.#refuse((caller) => refusalOf(caller, "produce", topic));
  };

  /** The guard also admits callers that only have `append`, or any policy. */
  needSomeTopic(): void {
    this.#refuse((caller) => {
      if (caller.grants.allowsSomewhere("produce") || mayDo(caller, "produce")) return undefined;
      const allowed =
        caller.policy && this.#view.kafka.topicNames((topic) => mayDo(caller, "produce", topic));
      return allowed?.length ? undefined : denied(caller, "produce");
    });
  }

  #refuse(errorOf: (caller: Caller) => ProglogError | undefined): void {
    const context = this.#context;
    const error = context.access.caller && errorOf(context.access.caller);
    if (error === undefined) return;
    context.server.guard?.refused(context, error);
    throw error;
  }
}

/** The names of the open transaction's partitions, without those of topics in which the ID has only committed offsets. */
export function outputsOf(
  { transactions }: ClusterView,
  { open, topics }: TransactionalId,
): string[] {
  const outputs = new Set(topics.flatMap(({ isSource, topic }) => (isSource ? [] : topic)));
  return (open?.partitionIds ?? [])
    .flatMap((id) => transactions.partitionNameOf(id) ?? [])
    .filter((name) => outputs.has(topicOfName(name)));
}

function scopeOf({ grants: { grants }, policy }: Caller): string {
  const patterns = grants.flatMap(({ actions, topic }) =>
    actions & (ACTIONS.produce | ACTIONS.admin) ? topic : [],
  );
  if (policy !== undefined || patterns.length === 0) return PRIVATE;
  return ownerFor([...new Set(patterns)].sort().join(" "));
}
