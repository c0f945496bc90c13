import { type HostPort, isWildcard, parseHostPort, printHostPort, splitList } from "./text.ts";
import { isTopicName } from "./topic-names.ts";
import { parseDuration, parseSize, printDuration, printSize } from "./units.ts";
import { withoutSecrets } from "./url-secrets.ts";

/** How the values of a setting or flag are written. */
export interface SettingType<T> {
  /** Stands for a value in help: `SIZE`. Absent for a switch, whose flag takes no value. */
  readonly placeholder?: string;
  /** The range of values, for the documents: `1KiB to 1GiB`. */
  readonly range?: string;
  /** The same range in numbers. */
  readonly limits?: Limits;
  /** All values there are, when they are few: shell completion offers them. */
  readonly choices?: readonly string[];
  /** "path": the name of a file or directory. "list": a list, also in files. */
  readonly holds?: "path" | "list";
  /** @throws {RangeError} whose message says what is wrong and what to write: `"x" is not ..., write ...`. */
  parse(text: string): T;
  /** The shortest text that parses to `value`. */
  print(value: T): string;
}

/** The values of a number, both ends included. */
export interface Limits {
  readonly min: number;
  readonly max: number;
  /** 0 is allowed too, and means off. */
  readonly orZero?: boolean;
}

/** As {@link parseSize} reads it. Bytes. */
export function size(limits: Limits): SettingType<number> {
  return number("SIZE", limits, printSize, parseSize);
}

/** As {@link parseDuration} reads it. Milliseconds. */
export function duration(limits: Limits): SettingType<number> {
  return number("DURATION", limits, printDuration, (text) => {
    const digits = text.trim();
    if (!/^\d*[1-9]\d*$/.test(digits)) return parseDuration(text);
    throw new RangeError(`"${text}" has no unit; use ${withUnits(digits, limits)}`);
  });
}

export function integer(limits: Limits): SettingType<number> {
  return number("N", limits, String, (text) => {
    if (/^\d+$/.test(text.trim())) return Number(text);
    throw new RangeError(`"${text}" is not a whole number; expected ${printRange(limits, String)}`);
  });
}

function number(
  placeholder: string,
  limits: Limits,
  print: (value: number) => string,
  parse: (text: string) => number,
): SettingType<number> {
  const range = printRange(limits, print);
  return {
    placeholder,
    range,
    limits,
    parse(text) {
      const value = parse(text);
      if (isInRange(value, limits)) return value;
      throw new RangeError(`"${text}" is out of range; expected ${range}`);
    },
    print,
  };
}

/** What a number without a unit may mean, as far as it is in range. */
function withUnits(number: string, limits: Limits): string {
  const proposals = ["s", "ms", "d"].map((unit) => `${number}${unit}`);
  const fitting = proposals.filter((proposal) => isInRange(parseDuration(proposal), limits));
  return fitting.join(" or ") || printRange(limits, printDuration);
}

function isInRange(value: number, { min, max, orZero }: Limits): boolean {
  if (value === 0 && orZero === true) return true;
  return Number.isSafeInteger(value) && value >= min && value <= max;
}

function printRange({ min, max, orZero }: Limits, print: (value: number) => string): string {
  return `${orZero === true ? "0 or " : ""}${print(min)} to ${print(max)}`;
}

/** One of a few words, in capitals or not. */
export function choice<const C extends readonly string[]>(...choices: C): SettingType<C[number]> {
  return {
    placeholder: choices.join("|"),
    choices,
    parse(text) {
      const found = choices.find((word) => word === text.trim().toLowerCase());
      if (found !== undefined) return found;
      throw new RangeError(`"${text}" is not a valid choice; expected ${choices.join(" or ")}`);
    },
    print: String,
  };
}

const ON = ["on", "true", "yes", "1"];
const OFF = ["off", "false", "no", "0"];

/** `on` or `off`, `true` and `false` too; the flag takes no value: naming it means `on`. */
export const TOGGLE: SettingType<boolean> = {
  choices: ["on", "off"],
  parse(text) {
    const word = text.trim().toLowerCase();
    if (ON.includes(word)) return true;
    if (OFF.includes(word)) return false;
    throw new RangeError(`"${text}" is not a valid choice; expected on or off`);
  },
  print: (value) => (value ? "on" : "off"),
};

/** As {@link TOGGLE}, but the flag takes the value. */
export const ON_OFF: SettingType<boolean> = { ...TOGGLE, placeholder: "on|off" };

/** Any text; empty means that it is not set. */
export function text(placeholder: string, parse = (value: string) => value): SettingType<string> {
  return { placeholder, parse, print: (value) => value };
}

/** The name of a file; empty means that it is not set. */
export const FILE: SettingType<string> = { ...text("FILE"), holds: "path" };

/** A text without spaces; empty means that it is not set. */
export function word(placeholder: string): SettingType<string> {
  return text(placeholder, (value) => {
    if (!/\s/.test(value.trim())) return value.trim();
    throw new RangeError(`"${value}" must not contain whitespace`);
  });
}

/** An address to which paths are appended. The error does not repeat it, because it may contain a password. */
export const BASE_URL = text("URL", (raw) => {
  const value = raw.trim();
  if (value === "" || (/^https?:\/\/[^@?#]+$/i.test(value) && URL.canParse(value))) return value;
  throw new RangeError(
    "expected an HTTP URL without credentials or a query, such as http://localhost:8081",
  );
});

/** The name of a directory; it cannot be empty. */
export const DIRECTORY: SettingType<string> = {
  ...FILE,
  placeholder: "DIR",
  parse(value) {
    if (value === "")
      throw new RangeError("the path is empty; use a directory such as ./data or /var/lib/proglog");
    return value;
  },
};

/** A scheme of web pages, a host and maybe a port; nothing else, also no name and no wildcard. */
const ORIGIN = /^https?:\/\/(?:[^\s/?#@\\:*[\]]+|\[[0-9a-f:.]+\])(?::\d+)?$/i;

/** Origins of web pages with commas between them: `https://example.com`, `http://localhost:5173`, `*`. */
export const ORIGINS: SettingType<readonly string[]> = {
  placeholder: "ORIGIN,...",
  holds: "list",
  parse(value) {
    const found = splitList(value);
    const bad = found.find((item) => item !== "*" && !(ORIGIN.test(item) && URL.canParse(item)));
    if (bad === undefined) return found;
    throw new RangeError(
      `"${withoutSecrets(bad)}" is not an origin; use a value such as https://example.com, http://localhost:5173 or *`,
    );
  },
  print: (value) => value.join(","),
};

export const HOST_NAMES: SettingType<readonly string[]> = {
  placeholder: "NAME,...",
  holds: "list",
  parse(value) {
    const found = splitList(value);
    const bad = found.find((item) => !/^(?:\*|(?:\*\.)?[\w-]+(?:\.[\w-]+)*\.?)$/.test(item));
    if (bad === undefined) return found;
    throw new RangeError(
      `"${withoutSecrets(bad)}" is not a host name; use a name without a scheme or port, such as log.example.com, *.example.com or *`,
    );
  },
  print: (value) => value.join(","),
};

/** Base address of a collector for telemetry. */
export const HTTP_URL = text("URL", (raw) => {
  const value = raw.trim();
  const url = URL.canParse(value) ? new URL(value) : undefined;
  if (value === "" || url?.protocol === "http:" || url?.protocol === "https:") return value;
  throw new RangeError(
    `"${withoutSecrets(value)}" is not an HTTP URL; use a value such as http://localhost:4318`,
  );
});

/** A value of `type`; undefined where nothing is written. */
export function optional<T>(type: SettingType<T>): SettingType<T | undefined> {
  return {
    ...type,
    parse: (text) => (text.trim() === "" ? undefined : type.parse(text)),
    print: (value) => (value === undefined ? "" : type.print(value)),
  };
}

/** A part of a whole, 0 to 1; undefined where nothing is written. */
export const RATIO: SettingType<number | undefined> = {
  placeholder: "0..1",
  parse(value) {
    if (value.trim() === "") return undefined;
    const found = Number(value);
    if (found >= 0 && found <= 1) return found;
    throw new RangeError(
      `"${value}" is not a number from 0 to 1; for example, 0.01 means one in 100`,
    );
  },
  print: (value) => (value === undefined ? "" : `${value}`),
};

/** Most topics that a setting can name. */
const TOPIC_NAMES_MAX = 1_000;

/** Names of topics, whether they exist or not. */
export const TOPIC_NAMES: SettingType<readonly string[]> = {
  placeholder: "TOPIC,...",
  holds: "list",
  parse(value) {
    const found = splitList(value);
    const bad = found.find((name) => !isTopicName(name));
    if (bad !== undefined) throw new RangeError(`"${bad}" is not a valid topic name`);
    if (found.length <= TOPIC_NAMES_MAX) return found;
    throw new RangeError(`expected at most ${TOPIC_NAMES_MAX} topics, got ${found.length}`);
  },
  print: (value) => value.join(","),
};

/** `HOST:PORT`, an IPv6 address in brackets. Port 0 means any free one. */
export const HOST_PORT: SettingType<HostPort> = {
  placeholder: "HOST:PORT",
  parse: parseAddress,
  print: printHostPort,
};

function parseAddress(value: string): HostPort {
  const found = parseHostPort(value.trim());
  if (found !== undefined) return found;
  throw new RangeError(
    `"${withoutSecrets(value)}" is not an address; use a value such as 127.0.0.1:8400, localhost:0 or [::1]:8400`,
  );
}

/** As {@link HOST_PORT}; empty means that it is not set. */
export const OPTIONAL_HOST_PORT: SettingType<HostPort | undefined> = {
  ...HOST_PORT,
  parse: (value) => (value.trim() === "" ? undefined : parseAddress(value)),
  print: (value) => (value === undefined ? "" : printHostPort(value)),
};

/** As {@link OPTIONAL_HOST_PORT}, for an address that others dial: with a port. */
export const DIALLED: SettingType<HostPort | undefined> = {
  ...OPTIONAL_HOST_PORT,
  parse(value) {
    const found = OPTIONAL_HOST_PORT.parse(value);
    if (found === undefined || (found.port !== 0 && !isWildcard(found.host))) return found;
    throw new RangeError(
      `"${value}" has a wildcard host or port 0; use an address that other machines can connect to, such as 10.0.0.7:8400`,
    );
  },
};

/** Most items of a list of seeds. More would be a mistake in a file. */
export const SEEDS_MAX = 64;

/** Names of SRV records: `_service._protocol.domain`. */
const SRV_NAME = /^_[a-z0-9-]{1,62}\._[a-z0-9-]{1,62}(?:\.[a-z0-9_-]{1,63})+$/i;
const SRV_NAME_LENGTH_MAX = 253;
const SRV_PREFIX = "srv:";

/** A server by which this one joins its cluster, or where to find some. Names are resolved at every dial. */
type Seed =
  | ({ readonly kind: "address" } & HostPort)
  /** SRV records of this name have the addresses of the servers. */
  | { readonly kind: "srv"; readonly name: string };

/** Seeds with commas between them: `10.0.0.7:8400`, `a.example.com:8400`, `srv:_proglog._tcp.example.com`. */
export const SEEDS: SettingType<readonly Seed[]> = {
  placeholder: "HOST:PORT,...",
  holds: "list",
  parse(value) {
    const found = splitList(value).map(parseSeed);
    const texts = found.map((seed) => printSeed(seed).toLowerCase());
    const twice = texts.find((text, place) => texts.indexOf(text) !== place);
    if (twice !== undefined) throw new RangeError(`"${twice}" is listed more than once`);
    if (found.length <= SEEDS_MAX) return found;
    throw new RangeError(`expected at most ${SEEDS_MAX} servers, got ${found.length}`);
  },
  print: (value) => value.map(printSeed).join(","),
};

function parseSeed(item: string): Seed {
  if (item.startsWith(SRV_PREFIX)) {
    const name = item.slice(SRV_PREFIX.length);
    if (name.length <= SRV_NAME_LENGTH_MAX && SRV_NAME.test(name)) return { kind: "srv", name };
    throw new RangeError(
      `"${item}" is not an SRV name; use a value such as srv:_proglog._tcp.example.com`,
    );
  }
  const { host, port } = parseAddress(item);
  if (port !== 0) return { kind: "address", host, port };
  throw new RangeError(`"${item}" has no usable port; use a value such as HOST:8400`);
}

export function printSeed(seed: Seed): string {
  return seed.kind === "srv" ? `${SRV_PREFIX}${seed.name}` : printHostPort(seed);
}

const VOTER_COUNTS = ["1", "3", "5", "7"];

/** How many servers found a cluster together; empty, or 0: they do not. */
export const BOOTSTRAP_COUNT: SettingType<number> = {
  placeholder: VOTER_COUNTS.join("|"),
  choices: VOTER_COUNTS,
  parse(value) {
    const digits = value.trim();
    if (digits === "" || digits === "0") return 0;
    if (VOTER_COUNTS.includes(digits)) return Number(digits);
    throw new RangeError(`"${value}" is not a valid number of voters; expected 1, 3, 5 or 7`);
  },
  print: (value) => (value === 0 ? "" : String(value)),
};
