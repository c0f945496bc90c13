import { MalformedBytesError, NewerFormatError } from "../base/bytes.ts";
import { type Codec, listOf } from "../base/codec.ts";
import { isTopicName } from "../base/topic-names.ts";
import { keyPatternProblem, toByteString } from "./key-patterns.ts";

/** The actions that can be granted, with their bits in stored grants: never reuse a bit for another action. */
export const ACTIONS = {
  produce: 1,
  consume: 2,
  manage: 4,
  monitor: 8,
  admin: 16,
  read: 32,
  append: 64,
  work: 128,
  delete: 256,
} as const;

export type Action = keyof typeof ACTIONS;

export const ACTION_NAMES = Object.keys(ACTIONS) as readonly Action[];

/** The parts of `consume` and `produce`, and `delete`. Only they can be limited to keys or groups. */
export type NarrowAction = "read" | "append" | "work" | "delete";

export type WideAction = Exclude<Action, NarrowAction>;

const WIDE_ACTIONS = 31;
const KEY_ACTIONS = ACTIONS.read | ACTIONS.append | ACTIONS.delete;
const ALL_ACTIONS = 511;

export const WIDE_ACTION_NAMES = namesOf(WIDE_ACTIONS) as readonly WideAction[];

export interface Grant {
  /** Sum of {@link ACTIONS}. */
  readonly actions: number;
  /** A topic's name, a prefix and `*`, or `*` for all. */
  readonly topic: string;
  /** A key, or a prefix and `*` (`key-patterns.ts`). Undefined: the whole topic. */
  readonly key?: string | undefined;
  /** A consumer group's name, a prefix and `*`, or `*` for all. Only grants of `work` have it. */
  readonly group?: string | undefined;
}

/** All actions on all topics. */
export const EVERYTHING: readonly Grant[] = [{ actions: WIDE_ACTIONS, topic: "*" }];

/** True for what may stand in {@link Grant.topic}. */
export function isTopicPattern(text: string): boolean {
  return isTopicName(text) || /^[A-Za-z0-9._-]{0,248}\*$/.test(text);
}

export function isAction(name: unknown): name is Action {
  return typeof name === "string" && Object.hasOwn(ACTIONS, name);
}

const GROUP_PATTERN = /^(?:\*|[a-z0-9](?:[a-z0-9._-]{0,62}[a-z0-9])?|[a-z0-9][a-z0-9._-]{0,62}\*)$/;

interface GrantProblem {
  readonly field: keyof Grant;
  readonly why: string;
}

/** Why the fields of a grant do not fit together; undefined when they do. Its topic must be a valid pattern. */
export function grantProblem({ actions, topic, key, group }: Grant): GrantProblem | undefined {
  if (actions === 0) return { field: "actions", why: "at least one action is required" };
  const [ofServer] = namesOf(actions & (ACTIONS.monitor | ACTIONS.admin));
  if (ofServer !== undefined && topic !== "*") {
    return { field: "topic", why: `expected "*" for the action ${ofServer}, got "${topic}"` };
  }
  if (key !== undefined) {
    const [other] = namesOf(actions & ~KEY_ACTIONS);
    const why =
      other === undefined
        ? keyPatternProblem(key)
        : `only read, append and delete can be limited to keys, not ${other}`;
    if (why !== undefined) return { field: "key", why };
  }
  const why = groupProblem(actions, group);
  return why === undefined ? undefined : { field: "group", why };
}

function groupProblem(actions: number, group: string | undefined): string | undefined {
  if (group === undefined) {
    return actions & ACTIONS.work ? 'work requires a consumer group, or "*" for all' : undefined;
  }
  const [other] = namesOf(actions & ~ACTIONS.work);
  if (other !== undefined) return `only work can be limited to consumer groups, not ${other}`;
  if (GROUP_PATTERN.test(group)) return undefined;
  return 'expected the name of a consumer group, a prefix followed by "*", or "*", in up to 64 lowercase characters';
}

export function isOnlyNarrow({ actions }: Grant): boolean {
  return (actions & WIDE_ACTIONS) === 0;
}

export function hasAction({ actions }: Grant, action: Action): boolean {
  return (actions & ACTIONS[action]) !== 0;
}

/** A grant from the time when `produce` included `delete`, with the same meaning. */
export function withDelete(grant: Grant): Grant {
  return hasAction(grant, "produce")
    ? { ...grant, actions: grant.actions | ACTIONS.delete }
    : grant;
}

/** The reverse of {@link withDelete}. */
export function withoutImpliedDelete(grant: Grant): Grant {
  return hasAction(grant, "produce")
    ? { ...grant, actions: grant.actions & ~ACTIONS.delete }
    : grant;
}

/** What a grant permits to anonymous callers and end users, who must not control the consumer groups that others rely on. */
export function forPublic(grant: Grant): Grant {
  if (!hasAction(grant, "consume")) return grant;
  return { ...grant, actions: (grant.actions & ~ACTIONS.consume) | ACTIONS.read };
}

/** Such as `read, append on chats, key user-17/*`. */
export function describeGrant({ actions, topic, key, group }: Grant): string {
  const part = key === undefined ? (group === undefined ? "" : `, group ${group}`) : `, key ${key}`;
  return `${namesOf(actions).join(", ")} on ${topic}${part}`;
}

/** Whether `name` is the pattern itself, or begins with what precedes the pattern's final `*`. */
export function matches(pattern: string, name: string): boolean {
  return pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
}

export function actionsOf(names: readonly Action[]): number {
  return names.reduce((actions, name) => actions | ACTIONS[name], 0);
}

export function namesOf(actions: number): Action[] {
  return ACTION_NAMES.filter((name) => (actions & ACTIONS[name]) !== 0);
}

/**
 * The grants of a caller, indexed: a decision takes a look-up of the topic's name, and one for each length of a prefix.
 */
export class GrantSet {
  readonly grants: readonly Grant[];
  /** Actions that are allowed on all topics. */
  #everywhere = 0;
  readonly #byName = new Map<string, number>();
  readonly #byPrefix = new Map<string, number>();
  readonly #prefixLengths: readonly number[];
  /** Actions that are allowed on at least one topic. */
  #anywhere = 0;
  /** The grants on keys and groups. A `pattern` is a byte string, because keys are bytes. */
  readonly #partial: { actions: number; topic: string; pattern: string }[] = [];

  /** @param grants without placeholders */
  constructor(grants: readonly Grant[]) {
    this.grants = grants;
    for (const grant of grants) this.#add(grant);
    const lengths = new Set([...this.#byPrefix.keys()].map(({ length }) => length));
    this.#prefixLengths = [...lengths].sort((left, right) => left - right);
  }

  /** Whether the action is allowed on the whole topic; without a topic: on all of them. */
  allows(action: Action, topic?: string): boolean {
    return (this.#on(topic) & ACTIONS[action]) !== 0;
  }

  allowsAny(topic: string): boolean {
    return this.#on(topic) !== 0 || this.#partial.some((grant) => matches(grant.topic, topic));
  }

  /** The patterns of the keys or groups on which the action is allowed in a topic, as byte strings. `*` is all of it. */
  patternsOf(action: NarrowAction, topic: string): string[] {
    if (this.allows(action, topic)) return ["*"];
    return this.#partial
      .filter((grant) => (grant.actions & ACTIONS[action]) !== 0 && matches(grant.topic, topic))
      .map(({ pattern }) => pattern);
  }

  allowsSomewhere(action: Action): boolean {
    return (this.#anywhere & ACTIONS[action]) !== 0;
  }

  get isEmpty(): boolean {
    return this.#anywhere === 0;
  }

  #on(topic: string | undefined): number {
    let actions = this.#everywhere;
    if (topic === undefined || actions === ALL_ACTIONS) return actions;
    actions |= this.#byName.get(topic) ?? 0;
    for (const length of this.#prefixLengths) {
      if (length > topic.length) break;
      actions |= this.#byPrefix.get(topic.slice(0, length)) ?? 0;
    }
    return actions;
  }

  #add({ actions: given, topic, key, group }: Grant): void {
    const actions = withImplied(given);
    this.#anywhere |= actions;
    const part = key ?? group;
    if (part !== undefined) this.#partial.push({ actions, topic, pattern: toByteString(part) });
    else if (topic === "*") this.#everywhere |= actions;
    else if (topic.endsWith("*")) addTo(this.#byPrefix, topic.slice(0, -1), actions);
    else addTo(this.#byName, topic, actions);
  }
}

function withImplied(actions: number): number {
  // An administrator can grant itself every action, so withholding one would only look safe.
  if (actions & ACTIONS.admin) return ALL_ACTIONS;
  const ofProduce = actions & ACTIONS.produce ? ACTIONS.append : 0;
  const ofConsume = actions & ACTIONS.consume ? ACTIONS.read | ACTIONS.work : 0;
  return actions | ofProduce | ofConsume;
}

function addTo(table: Map<string, number>, key: string, actions: number): void {
  table.set(key, (table.get(key) ?? 0) | actions);
}

/** The same for grants on the same topics, keys and groups. */
function targetOf({ topic, key = "", group = "" }: Grant): string {
  return `${topic} ${group} ${key}`;
}

/** Joins grants with the same target, in the order in which the targets first come. */
export function joinGrants(grants: readonly Grant[]): Grant[] {
  const joined = new Map<string, Grant>();
  for (const grant of grants) {
    const target = targetOf(grant);
    joined.set(target, { ...grant, actions: grant.actions | (joined.get(target)?.actions ?? 0) });
  }
  return [...joined.values()];
}

/**
 * What is left of `grants` without the actions of `removed` on the same targets. A grant that loses `produce` also loses
 * `delete`, which it may have gained in an upgrade without anybody asking for it.
 */
export function withoutGrants(grants: readonly Grant[], removed: readonly Grant[]): Grant[] {
  const gone = new Map(joinGrants(removed).map((grant) => [targetOf(grant), grant.actions]));
  return grants
    .map((grant) => {
      const lost = withDelete({
        ...grant,
        actions: grant.actions & (gone.get(targetOf(grant)) ?? 0),
      });
      return { ...grant, actions: grant.actions & ~lost.actions };
    })
    .filter(({ actions }) => actions !== 0);
}

/** The part of a topic that a stored grant covers. */
const WHOLE_TOPIC = 0;
const KEYS = 1;
const GROUPS = 2;
/** Is added to the part if the grant has `delete`. Versions without that action refuse it as an unknown part. */
const MAY_DELETE = 128;

/** `[count varint]`, and for each `[actions u8][part u8: 0 the whole topic, 1 keys, 2 groups; see MAY_DELETE][topic][key or group]?`. */
export const GRANTS: Codec<readonly Grant[]> = listOf<Grant>({
  write: (writer, { actions, topic, key, group }) => {
    const mayDelete = (actions & ACTIONS.delete) !== 0;
    const part = key !== undefined ? KEYS : group !== undefined ? GROUPS : WHOLE_TOPIC;
    writer.u8(mayDelete ? actions - ACTIONS.delete : actions);
    writer.u8(mayDelete ? part + MAY_DELETE : part).text(topic);
    const name = key ?? group;
    if (name !== undefined) writer.text(name);
  },
  read: (reader) => {
    const [first, second] = [reader.u8(), reader.u8()];
    const actions = first | (second & MAY_DELETE ? ACTIONS.delete : 0);
    const part = second & ~MAY_DELETE;
    if (part > GROUPS) throw new NewerFormatError(`A grant covers the unknown part ${part}`);
    const topic = reader.text();
    if (!isTopicPattern(topic))
      throw new MalformedBytesError(`"${topic}" is not a valid topic pattern`);
    if (part === WHOLE_TOPIC) return { actions, topic };
    const grant = { actions, topic, [part === KEYS ? "key" : "group"]: reader.text() };
    const problem = grantProblem(grant);
    if (problem === undefined) return grant;
    throw new MalformedBytesError(`A grant has an invalid ${problem.field}: ${problem.why}`);
  },
});
