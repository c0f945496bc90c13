import { Action, type Grant } from "../gen/proglog/v1/access_service_pb.ts";
import { withVisibleSpaces } from "./text.ts";

/* Grants as people read and enter them. */

/** The actions with their names in the CLI, from the narrowest to the widest. */
export const ACTIONS: readonly (readonly [action: Action, name: string, help: string])[] = [
  [Action.READ, "read", "Read records"],
  [Action.APPEND, "append", "Append records"],
  [Action.WORK, "work", "Be a member of consumer groups"],
  [Action.DELETE, "delete", "Delete keys, which erases their records"],
  [Action.CONSUME, "consume", "Read, and create, move or join groups"],
  [Action.PRODUCE, "produce", "Append, use transactions, and fence producers"],
  [Action.MANAGE, "manage", "Create, change and delete topics"],
  [Action.MONITOR, "monitor", "See the cluster and its metrics"],
  [Action.ADMIN, "admin", "Do everything"],
];

export type GrantFields = Pick<Grant, "actions" | "topic" | "key" | "group">;

export const NO_GRANT: GrantFields = { actions: [], topic: "", key: "", group: "" };

function isOfServer(action: Action): boolean {
  return action === Action.MONITOR || action === Action.ADMIN;
}

export function takesKey(action: Action): boolean {
  return action === Action.READ || action === Action.APPEND || action === Action.DELETE;
}

export function actionName(action: Action): string {
  return ACTIONS.find(([known]) => known === action)?.[1] ?? `action ${action}`;
}

/** Whether a grant's name or pattern includes a topic. */
export function covers(pattern: string, topic: string): boolean {
  return pattern.endsWith("*") ? topic.startsWith(pattern.slice(0, -1)) : pattern === topic;
}

/** What a grant applies to, such as `chats, key user-17/*`. */
export function scopeOf({ actions, topic, key, group }: GrantFields): string {
  if (actions.every(isOfServer)) return "the cluster";
  const topics = topic === "*" ? "all topics" : topic;
  return [topics, key && `key ${withVisibleSpaces(key)}`, group && `group ${group}`]
    .filter(Boolean)
    .join(", ");
}

/**
 * Returns the grants of one entry of a form. Nothing that narrows it is dropped, and no empty field means all topics or keys.
 * @throws {RangeError}
 */
export function grantsOf(entered: GrantFields): GrantFields[] {
  const { actions } = entered;
  // In the API, an empty key stands for all keys.
  const key = entered.key === "*" ? "" : entered.key;
  const [topic, group] = [entered.topic.trim(), entered.group.trim()];
  if (actions.length === 0) throw new RangeError("Select at least one action for each grant.");
  const ofServer = actions.filter(isOfServer);
  const ofTopic = actions.filter((action) => !isOfServer(action));
  const isNarrowed = (topic !== "" && topic !== "*") || key !== "" || group !== "";
  const isAdmin = actions.includes(Action.ADMIN);
  if (isNarrowed && (isAdmin || ofTopic.length === 0)) {
    throw new RangeError(
      `Cannot limit ${isAdmin ? "admin" : "monitor"} to a topic, a key or a group: it applies to the whole cluster.`,
    );
  }
  if (ofTopic.length > 0 && topic === "") {
    throw new RangeError("Enter a topic for each grant, or * for all topics.");
  }
  if (entered.key === "" && ofTopic.some(takesKey)) {
    throw new RangeError("Enter a key for read, append and delete, or * for all keys.");
  }
  if (key !== "" && ofTopic.some((action) => !takesKey(action))) {
    throw new RangeError(
      "A key limits only read, append and delete. Add a grant for the other actions.",
    );
  }
  const work = ofTopic.filter((action) => action === Action.WORK);
  if ((group === "") !== (work.length === 0)) {
    throw new RangeError("The action work needs a group, and no other action can have one.");
  }
  if (group !== "" && actions.includes(Action.CONSUME)) {
    throw new RangeError("Cannot limit consume to a group. Select read and work instead.");
  }
  return [
    { actions: ofTopic.filter((action) => action !== Action.WORK), topic, key, group: "" },
    { actions: work, topic, key: "", group },
    { ...NO_GRANT, actions: ofServer, topic: "*" },
  ].filter((grant) => grant.actions.length > 0);
}
