import { mayDo, refusal, refusalOf, writerOf } from "../../../access/caller.ts";
import { matches } from "../../../access/grants.ts";
import type { ProglogError } from "../../../base/errors.ts";
import type { RequestContext } from "../../context.ts";

/** The caller of a group request. Kafka's groups have no grants of their own: access follows from their topics. */
export interface Requester {
  /** Identifies the caller. A member belongs to the caller that joined. */
  readonly owner: string;
  mayConsume(topic: string): boolean;
  /** Whether the caller may be a member of that consumer group of the topic. */
  mayWork(topic: string, group: string): boolean;
  /** @throws ACCESS_DENIED, CREDENTIALS_MISSING unless the caller may consume all of them */
  needTopics(topics: Iterable<string>): void;
  /** @throws ACCESS_DENIED, CREDENTIALS_MISSING unless the caller may consume all topics of the group's members */
  needGroup(topics: Iterable<string>): void;
  /** @throws ACCESS_DENIED, CREDENTIALS_MISSING if the member belongs to another caller */
  needOwner(owner: string): void;
}

/** Refusals go to the audit log. */
export function requesterOf(context: RequestContext): Requester {
  const { server } = context;
  const { caller } = context.access;
  const refuse = (error: ProglogError | undefined) => {
    if (error === undefined) return;
    server.guard?.refused(context, error);
    throw error;
  };
  // Only a server without a guard admits a group request that has no caller.
  if (caller === undefined)
    return {
      owner: "",
      mayConsume: () => true,
      mayWork: () => true,
      needTopics() {},
      needGroup() {},
      needOwner() {},
    };
  const owner = writerOf(caller);
  // While a request waits, the guard replaces its caller whenever grants change.
  const mayConsume = (topic: string) => mayDo(context.access.caller ?? caller, "consume", topic);
  return {
    owner,
    mayConsume,
    mayWork(topic, group) {
      const patterns = (context.access.caller ?? caller).grants.patternsOf("work", topic);
      return mayConsume(topic) || patterns.some((pattern) => matches(pattern, group));
    },
    needTopics(topics) {
      for (const topic of topics)
        refuse(refusalOf(context.access.caller ?? caller, "consume", topic));
    },
    needGroup(topics) {
      // The error names no topic, because the caller may not know of it.
      const why = 'does not have the "consume" permission on all of its topics';
      for (const topic of topics)
        if (!mayConsume(topic)) refuse(refusal(caller, "use the group", why, {}));
    },
    needOwner(other) {
      if (other !== owner)
        refuse(refusal(caller, "act for the group's member", "did not join as that member", {}));
    },
  };
}
