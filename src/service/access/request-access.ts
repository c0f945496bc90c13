import type { Caller } from "../../access/caller.ts";
import type { AccessRule, TopicResource } from "./rules.ts";
import type { TopicUse } from "./topic-use.ts";

/**
 * What the guard has decided about a request. Each decision replaces the whole object: when the caller is identified, when
 * it is authorized for a topic, and when that is repeated after a change of the grants.
 */
export interface RequestAccess {
  /** Undefined for requests of other servers, and for anonymous requests to public entrances. A refused request can have one. */
  readonly caller: Caller | undefined;
  /** The rule under which the guard admitted the request. Invariant: the guard allows no operation while it is undefined. */
  readonly needs: AccessRule | undefined;
  /** The request was admitted without valid credentials although access control is enforced, so the budgets of anonymous callers apply. */
  readonly isAnonymous: boolean;
  /** Identifies the caller, or that of a forwarded request, if it is an end user (`admission/end-users.ts`). */
  readonly endUser: string | undefined;
  /** The topic that the caller was authorized to use. */
  readonly resource: TopicResource | undefined;
  /** What the request uses of that topic; undefined unless the caller has only the narrow action of the method. */
  readonly narrowUse: TopicUse | undefined;
  /** Set if the caller, or that of a forwarded request, has `append` but not `produce`: see `topics/producers/producer-owners.ts`. */
  readonly producerOwner: string | undefined;
}

/** The access of a request before the guard has decided, and of every request to a server without a guard. */
export const UNDECIDED: RequestAccess = {
  caller: undefined,
  needs: undefined,
  isAnonymous: false,
  endUser: undefined,
  resource: undefined,
  narrowUse: undefined,
  producerOwner: undefined,
};
