import { type Enforcer, Helper, type Model, newEnforcer, newModelFromString } from "casbin";
import { messageOf, shortened } from "../base/errors.ts";
import type { Policy, PolicyAction } from "./caller.ts";
import { isTopicPattern, WIDE_ACTION_NAMES } from "./grants.ts";

/** Stands for all topics, as in the book *Distributed Services with Go*. */
const ALL_TOPICS = "*";

/** The model of the book: subject, object and action are compared literally. */
const PLAIN_MODEL = {
  r: "sub,obj,act",
  p: "sub,obj,act",
  e: "some(where(p.eft==allow))",
  m: "r.sub==p.sub&&r.obj==p.obj&&r.act==p.act",
} as const;

/** Columns that Casbin itself interprets, so that the matcher need not use them. */
const BUILT_IN_COLUMNS = ["p_eft", "p_priority"];

/** The effect that ignores rules with `deny`, and the effect that allows whatever no rule denies. */
const ALLOW_OVERRIDE = PLAIN_MODEL.e;
const DENY_OVERRIDE = "!some(where(p.eft==deny))";

const POLICY_ACTIONS: readonly PolicyAction[] = [...WIDE_ACTION_NAMES, "delete"];

const DECISIONS_MAX = 100_000;
const SHOWN_CHARACTERS_MAX = 120;

/**
 * Reads a model and a policy of Casbin: `p, root, *, produce`. A call is allowed when the policy allows it for the
 * topic's name or for `*`. Columns and rules that Casbin would ignore are refused if they could be restrictions.
 *
 * @throws {RangeError} with what is wrong, and where
 */
export async function readCasbinPolicy(modelText: string, policyText: string): Promise<Policy> {
  let model: Model;
  try {
    model = newModelFromString(modelText);
  } catch (cause) {
    throw new RangeError(`the model cannot be parsed: ${messageOf(cause)}`, { cause });
  }
  let enforcer: Enforcer;
  try {
    enforcer = await newEnforcer(model, {
      loadPolicy: async (target: Model) => loadLines(policyText, target),
    });
    enforcer.enforceSync("", "", "");
  } catch (cause) {
    if (cause instanceof RangeError) throw cause;
    throw new RangeError(`the model cannot be evaluated: ${messageOf(cause)}`, { cause });
  }
  checkColumnsAreUsed(model);
  const values = new Set(allRulesOf(model).flat());
  const mentions = (name: string) => values.has(name);
  if (!isPlain(model))
    return { mentions, ...cachedPolicy(enforcer, definitionOf(model, "e") === DENY_OVERRIDE) };
  const rules = rulesOf(model, "p");
  const unknown = rules.find(([, , action = ""]) => !isPolicyAction(action));
  if (unknown === undefined) return { mentions, ...plainPolicy(rules) };
  throw new RangeError(
    `the policy has the unknown action "${shortened(unknown[2] ?? "", SHOWN_CHARACTERS_MAX)}"; expected one of ${POLICY_ACTIONS.join(", ")}`,
  );
}

function isPolicyAction(name: string): boolean {
  return POLICY_ACTIONS.some((action) => action === name);
}

/** Loads the policy line by line, since Casbin silently skips lines that it does not know. */
function loadLines(text: string, model: Model): void {
  for (const [at, line] of text.split(/\r\n|\n|\r/).entries()) {
    if (line.trim() === "" || line.trimStart().startsWith("#")) continue;
    const before = countRules(model);
    try {
      Helper.loadPolicyLine(line, model);
    } catch (cause) {
      throw unreadable(at, line, messageOf(cause), cause);
    }
    if (countRules(model) === before) {
      throw unreadable(at, line, "it does not begin with a rule type that the model defines");
    }
    const [kind = ""] = line.split(",", 1);
    const { tokens = [], value = "" } = assertionOf(model, kind.trim()) ?? {};
    // The definition of a role only says how many values its rules have: `_, _`.
    const fields = kind.trim().startsWith("g") ? value.split(",").length : tokens.length;
    const rule = rulesOf(model, kind.trim()).at(-1) ?? [];
    if (rule.length !== fields) {
      throw unreadable(at, line, `expected ${fields} values, got ${rule.length}`);
    }
    const problem = kind.trim().startsWith("p") ? problemOf(model, kind.trim(), rule) : undefined;
    if (problem !== undefined) throw unreadable(at, line, problem);
  }
}

/** Why the rule would allow more, or deny less, than it appears to; undefined when it is valid. */
function problemOf(model: Model, kind: string, rule: readonly string[]): string | undefined {
  if (kind !== "p") return `only rules of type p are evaluated, not ${kind}`;
  const columns = columnsOf(model);
  // An empty regular expression matches everything, and an empty effect allows.
  const empty = columns.find((_column, at) => rule[at] === "");
  if (empty !== undefined) return `its value for ${shownColumn(empty)} is empty`;
  const effect = rule[columns.indexOf("p_eft")] ?? "allow";
  if (effect === "allow") return undefined;
  if (effect !== "deny") return "its effect must be allow or deny";
  if (definitionOf(model, "e") === ALLOW_OVERRIDE) {
    return "the model's policy_effect ignores deny rules";
  }
  const [, topicField, actionField] = assertionOf(model, "r")?.tokens ?? [];
  const action = rule[literalColumnOf(model, actionField)];
  if (action !== undefined && !isPolicyAction(action)) {
    return `it denies an unknown action; expected one of ${POLICY_ACTIONS.join(", ")}`;
  }
  const topic = rule[literalColumnOf(model, topicField)] ?? ALL_TOPICS;
  if (topic === ALL_TOPICS || (isTopicPattern(topic) && !topic.endsWith("*"))) return undefined;
  return "this deny rule can never match a topic, because the matcher compares names literally";
}

/** The index of the column whose only use is a comparison with the request's `field` by `==`; -1 if there is none. */
function literalColumnOf(model: Model, field = ""): number {
  const matcher = assertionOf(model, "m")?.value ?? "";
  const comparisons = [...matcher.matchAll(/(\w+)\s*==\s*(\w+)/g)];
  return columnsOf(model).findIndex(
    (column) =>
      wordsOf(matcher).filter((word) => word === column).length === 1 &&
      comparisons.some(([, ...sides]) => sides.includes(field) && sides.includes(column)),
  );
}

/** A column that nothing evaluates, such as `key`, would look like a restriction and be none. @throws {RangeError} */
function checkColumnsAreUsed(model: Model): void {
  const matcher = assertionOf(model, "m")?.value ?? "";
  // With `eval`, rules contain expressions of their own.
  const expressions = wordsOf(matcher).includes("eval") ? rulesOf(model, "p").flat() : [];
  const inRules = expressions.flatMap((text) => wordsOf(text.replaceAll(/\bp\./g, "p_")));
  const used = new Set([...BUILT_IN_COLUMNS, ...wordsOf(matcher), ...inRules]);
  const unused = columnsOf(model).find((column) => !used.has(column));
  if (unused === undefined || rulesOf(model, "p").length === 0) return;
  throw new RangeError(
    `the model's matcher does not use ${shownColumn(unused)}, so that policy column would have no effect`,
  );
}

/** As Casbin names them: `p_sub`. */
function columnsOf(model: Model): readonly string[] {
  return assertionOf(model, "p")?.tokens ?? [];
}

function shownColumn(column: string): string {
  return column.replace("_", ".");
}

function wordsOf(expression: string): readonly string[] {
  return expression.match(/\w+/g) ?? [];
}

/** A definition of the model without spaces, and with `r.sub` where Casbin has substituted `r_sub`. */
function definitionOf(model: Model, kind: string): string {
  const { value = "" } = assertionOf(model, kind) ?? {};
  return value.replaceAll(/\s/g, "").replaceAll(/\b([rp])_/g, "$1.");
}

function unreadable(at: number, line: string, why: string, cause?: unknown): RangeError {
  const shown = shortened(line.trim(), SHOWN_CHARACTERS_MAX);
  return new RangeError(`line ${at + 1} of the policy is invalid: ${why}: ${shown}`, { cause });
}

function assertionOf(model: Model, kind: string) {
  return model.model.get(kind.slice(0, 1))?.get(kind);
}

function rulesOf(model: Model, kind: string): readonly (readonly string[])[] {
  return assertionOf(model, kind)?.policy ?? [];
}

function allRulesOf(model: Model): (readonly string[])[] {
  const kinds = ["p", "g"].flatMap((section) => [...(model.model.get(section)?.keys() ?? [])]);
  return kinds.flatMap((kind) => rulesOf(model, kind));
}

function countRules(model: Model): number {
  let count = 0;
  for (const section of ["p", "g"]) {
    for (const { policy } of model.model.get(section)?.values() ?? []) count += policy.length;
  }
  return count;
}

function isPlain(model: Model): boolean {
  if (model.model.get("g") !== undefined) return false;
  return Object.entries(PLAIN_MODEL).every(
    ([section, wanted]) =>
      model.model.get(section)?.size === 1 && definitionOf(model, section) === wanted,
  );
}

/** The plain model as a set: Casbin would go through all rules for each decision. */
function plainPolicy(rules: readonly (readonly string[])[]): Pick<Policy, "allows"> {
  const known = new Set(rules.map(([name = "", topic = "", act = ""]) => keyOf(name, topic, act)));
  return {
    allows: (name, action, topic = ALL_TOPICS) =>
      known.has(keyOf(name, ALL_TOPICS, action)) || known.has(keyOf(name, topic, action)),
  };
}

/**
 * Any other model: Casbin decides, once for each question. What the rules say of the topic's name, be it yes or
 * no, counts before what they say of `*`.
 * @param allowsByDefault the model allows whatever no rule denies
 */
function cachedPolicy(enforcer: Enforcer, allowsByDefault: boolean): Pick<Policy, "allows"> {
  const decisions = new Map<string, boolean>();
  const decide = (name: string, action: PolicyAction, topic: string) => {
    // The rule that decided; empty when none has.
    const [isAllowed, rule] = enforcer.enforceExSync(name, topic, action);
    const isDecided = rule.length > 0 || isAllowed !== allowsByDefault;
    if (isDecided || topic === ALL_TOPICS) return isAllowed;
    return enforcer.enforceSync(name, ALL_TOPICS, action);
  };
  return {
    allows(name, action, topic = ALL_TOPICS) {
      const key = keyOf(name, topic, action);
      const known = decisions.get(key);
      if (known !== undefined) return known;
      if (decisions.size >= DECISIONS_MAX) decisions.clear();
      const decision = decide(name, action, topic);
      decisions.set(key, decision);
      return decision;
    },
  };
}

/** Unambiguous: names of callers may have spaces, but no line feeds. */
function keyOf(name: string, topic: string, action: string): string {
  return `${action} ${name}\n${topic}`;
}
