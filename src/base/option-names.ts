/** Finds the options that a JavaScript program passes to the package by a wrong name, and suggests the right one. */
import { didYouMean } from "./text.ts";
import { warningOnce } from "./warnings.ts";

/** Has every property of `T` and no other, so the compiler keeps such a table equal to its type. */
export type Names<T> = { readonly [Name in keyof T]-?: unknown };

type Synonyms = Readonly<Record<string, RegExp>>;

/** For each of our names, those of other libraries and of the API, in lower case and without separators. */
const SYNONYMS = {
  id: /^(job|message|msg|record|task|dedup\w*|idempotency)(id|key)$/,
  delay: /^(delay\w+|countdown|startafter)$/,
  notBefore: /^(eta|(run|scheduled|deliver|due)at)$/,
  ifNextOffset: /^expected\w*offset$/,
  from: /^(from\w+|start\w*|offset|cursor|since)$/,
  follow: /^(tail|live|watch)$/,
  signal: /signal$/,
  token: /^(\w+token|apikey|auth\w*)$/,
  timeoutMs: /timeout/,
  handlerTimeout: /timeout/,
  concurrency: /concurren|^(workers|parallel\w*)$/,
};

/** The same for the settings of topics, groups and servers. They are separate so that pages do not load them at once. */
export const SETTING_SYNONYMS = {
  partitions: /^(numpartitions|partitioncount)$/,
  retentionAge: /^(retention(ms)?|maxage|ttl)$/,
  tombstoneRetention: /^delet\w+retention/,
  maxAttempts: /^(attempts|(max)?retries)$/,
  listen: /^(port|host|address)$/,
};

/** `. Did you mean "id"?`, or nothing if none of the `known` names is near. */
export function suggestion(name: string, known: object, synonyms?: Synonyms): string {
  const names = Object.keys(known);
  const plain = name.toLowerCase().replace(/[-_.]/g, "");
  const meant =
    names.find((one) => one.toLowerCase() === plain) ??
    Object.entries({ ...SYNONYMS, ...synonyms }).find(
      ([one, others]) => one in known && others.test(plain),
    )?.[0];
  return didYouMean(meant ?? name, names);
}

const warnOnce = /* @__PURE__ */ warningOnce();

/**
 * Warns of each option that is not `known`. It does not throw, because released versions have ignored such options.
 * @param method the name of the function that got them
 * @param advice what to say if no known name is near; by default, the known names
 */
export function warnUnknown<T extends object>(
  method: string,
  options: T | undefined,
  known: Names<NoInfer<T>>,
  advice?: string,
  synonyms?: Synonyms,
): void {
  if (options === undefined || options === null) return;
  const type =
    typeof options === "object" && Symbol.iterator in options ? "collection" : typeof options;
  if (type !== "object") {
    warnOnce(`${method} ignores a ${type} in place of its options. Pass an object.`);
    return;
  }
  for (const name in options) {
    if (Object.hasOwn(known, name) || !Object.hasOwn(options, name)) continue;
    if (options[name] === undefined) continue;
    warnOnce(
      `${method} ignores the unknown option ${JSON.stringify(name)}`,
      suggestion(name, known, synonyms) ||
        `. ${advice ?? `Its options are ${Object.keys(known).join(", ")}`}.`,
    );
  }
}

/**
 * Warns of options that are passed to a function that has none.
 * @param extra the argument after its last one. Anything but an object, such as the index from `Array.map`, is ignored.
 */
export function warnExtra(method: string, extra: unknown, advice = "It has no options"): void {
  if (typeof extra === "object") warnUnknown(method, extra as object, {}, advice);
}
