/** The server stores this many bytes of a reason. */
const BYTES_MAX = 1_000;
/** The thrown value, its first causes and its root cause. */
const PARTS_MAX = 4;
const CAUSES_MAX = 100;
const FRAMES_MAX = 5;
const PROPERTIES_MAX = 10;

const SEPARATOR = ": ";
const ELLIPSIS = "...";
const UNREADABLE = "a value that cannot be read";

const ENCODER = new TextEncoder();
const sizeOf = (text: string) => ENCODER.encode(text).length;

/**
 * Describes what a handler threw. The first line has the error and its causes, since `fetch` of Node.js names the problem
 * only there. Stack frames follow if there is room. Never throws, although getters, proxies and `toString` may.
 */
export function failureReason(thrown: unknown): string {
  const chain = [thrown];
  while (chain.length < CAUSES_MAX) {
    const cause = causeOf(chain.at(-1));
    if (cause === undefined || cause === null || chain.includes(cause)) break;
    chain.push(cause);
  }
  chain.splice(PARTS_MAX - 1, chain.length - PARTS_MAX);
  const parts = chain.map((value) => oneLine(textOf(value)));
  // The longest parts are shortened, so that a long message does not displace its cause.
  let room = BYTES_MAX - SEPARATOR.length * (parts.length - 1);
  const bySize = [...parts.entries()].sort(([, one], [, other]) => sizeOf(one) - sizeOf(other));
  for (const [rank, [at, part]] of bySize.entries()) {
    const kept = shortened(part, Math.floor(room / (parts.length - rank)));
    parts[at] = kept;
    room -= sizeOf(kept);
  }
  const lines = [parts.join(SEPARATOR)];
  for (const frame of chain.map(framesOf).find(({ length }) => length > 0) ?? []) {
    room -= 1 + sizeOf(frame);
    if (room >= 0) lines.push(frame);
  }
  return lines.join("\n");
}

/** A message may hold a user's text, which must not forge a line of the log or control a terminal. */
function oneLine(text: string): string {
  return text.slice(0, 2 * BYTES_MAX).replace(/\p{Cc}[\p{Cc} ]*/gu, " ");
}

function shortened(text: string, bytesMax: number): string {
  if (sizeOf(text) <= bytesMax) return text;
  const { read } = ENCODER.encodeInto(text, new Uint8Array(bytesMax - ELLIPSIS.length));
  return text.slice(0, read) + ELLIPSIS;
}

/** The innermost frames that are not the runtime's own. */
function framesOf(value: unknown): string[] {
  try {
    const { stack, message } = value as { stack: string; message: string };
    const frames = stack.replace(message, "").match(/^ +at (?!.*\b(?:node|native):).*/gm) ?? [];
    return frames.slice(0, FRAMES_MAX).map(oneLine);
  } catch {
    return [];
  }
}

/** The cause of an AggregateError is its first error. */
function causeOf(value: unknown): unknown {
  try {
    const { cause, errors } = Object(value) as { cause?: unknown; errors?: unknown };
    return cause ?? (Array.isArray(errors) ? errors[0] : undefined);
  } catch {
    return undefined;
  }
}

function textOf(value: unknown): string {
  try {
    if (typeof value !== "object" || value === null) return String(value);
    if (value instanceof Response) return `HTTP ${value.status} ${value.statusText}`.trim();
    const { message, toString: convert } = value as { message?: unknown; toString?: unknown };
    if (!(value instanceof Error) && typeof message === "string" && message !== "") return message;
    const text = typeof convert === "function" && !Array.isArray(value) ? String(value) : "";
    return text === "" || text.startsWith("[object ") ? propertiesOf(value) : text;
  } catch {
    return UNREADABLE;
  }
}

/** One level only: nested objects may be large or circular, and may hold the credentials of a request. */
function propertiesOf(value: object): string {
  const properties = Object.keys(value)
    .slice(0, PROPERTIES_MAX)
    .map((name) => {
      const property: unknown = Reflect.get(value, name);
      const text = Object(property) === property ? "..." : String(property);
      return `${name}: ${text.slice(0, BYTES_MAX)}`;
    });
  return `{${properties.join(", ")}}`;
}
