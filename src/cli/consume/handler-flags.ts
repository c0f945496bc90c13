import { UsageError } from "../../base/command-errors.ts";
import { duration, integer } from "../../base/setting-types.ts";
import { splitList } from "../../base/text.ts";
import { DAY_MS, printDuration } from "../../base/units.ts";
import { type CommandInput, flag, readValue } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { isOnThisMachine, readSecrets } from "../server-connection.ts";
import { commandHandler } from "./exec.ts";
import type { Handler } from "./handler.ts";
import { type Webhook, webhookHandler } from "./webhook.ts";
import { isProtected, PASSED_NAME } from "./webhook-headers.ts";
import { SECRET_FORMAT, SIGNATURE_HEADER, signingKeyOf } from "./webhook-signature.ts";

const POST_TIME_LIMIT_MS = 30_000;
const TIME_LIMIT = duration({ min: 1, max: 7 * DAY_MS });
const CONCURRENCY = integer({ min: 1, max: 100 });
const EXIT_CODE = integer({ min: 1, max: 255 });
const HTTP_STATUS = integer({ min: 300, max: 599 });

const SECRET_VARIABLE = "PROGLOG_POST_SECRET";
const HEADERS_VARIABLE = "PROGLOG_POST_HEADERS";
const HEADER_LINE = /^([\w!#$%&'*+.^`|~-]+):[ \t]*([!-~][\t -~]*)$/;
const RESERVED_HEADER =
  /^(proglog-.*|idempotency-key|content-length|transfer-encoding|connection|upgrade|expect)$/;

export const HANDLER_FLAGS = [
  flag(
    "--exec COMMAND",
    "With --group, run this shell command for each record instead of printing the record.",
  ),
  flag(
    "--post URL",
    "With --group, send each record to this URL in a POST request. If the URL is a secret, write @FILE to read it from a file.",
  ),
  flag(
    "--post-headers FILE",
    `File with additional headers for --post, one \`Name: value\` per line. Alternatively, put the lines themselves in ${HEADERS_VARIABLE}.`,
  ),
  flag(
    "--post-insecure",
    "Allow --post-headers to send credentials to another machine over http://, for a network that you trust.",
  ),
  flag(
    "--post-record-headers NAME,...",
    "Pass on these headers of each record with --post. A name that ends in `*` is a prefix.",
    { isRepeatable: true },
  ),
  flag(
    "--post-secret-file FILE",
    `Sign the requests of --post as Standard Webhooks specifies, with each \`whsec_\` secret in this file. Alternatively, put the secrets themselves in ${SECRET_VARIABLE}.`,
  ),
  flag("--time-limit DURATION", "Stop a command or request after this time, and fail its record.", {
    fallback: `${printDuration(POST_TIME_LIMIT_MS)} for --post, none for --exec`,
  }),
  flag(
    "--concurrency N",
    "Run up to this many commands or requests at once, as far as the group's order allows.",
    { fallback: "1" },
  ),
  flag(
    "--dead-letter-on CODE,...",
    "Dead-letter a record without retries if it fails with one of these exit codes or HTTP statuses.",
    { isRepeatable: true },
  ),
];

export interface Handling {
  readonly handler: Handler;
  readonly concurrency: number;
  readonly timeLimitMs: number | undefined;
  readonly permanentCodes: readonly number[];
}

/** @returns undefined if the records are to be printed @throws {UsageError} */
export async function readHandling(
  input: CommandInput,
  context: CommandContext,
): Promise<Handling | undefined> {
  const given = HANDLER_FLAGS.find(({ name }) => input.has(name))?.name;
  if (given === undefined) return undefined;
  if (!input.has("group")) throw new UsageError(`Cannot use --${given} without --group`);
  const [exec, isPost] = [input.value("exec"), input.has("post")];
  const ofPost = HANDLER_FLAGS.find(({ name }) => name.startsWith("post-") && input.has(name));
  if (!isPost && ofPost !== undefined) {
    throw new UsageError(`Cannot use --${ofPost.name} without --post`);
  }
  if (!isPost && exec === undefined) {
    throw new UsageError(`Cannot use --${given} without --exec or --post`);
  }
  const other = ["exec", "format"].find(input.has);
  if (isPost && other !== undefined) throw new UsageError(`Cannot use --post with --${other}`);
  // A blank command succeeds: each record would count as done.
  if (exec?.trim() === "") throw new UsageError("Cannot use --exec: the command is empty");
  const permanentCodes = input
    .values("dead-letter-on")
    .flatMap(splitList)
    .map((code) => readValue(code, "--dead-letter-on", isPost ? HTTP_STATUS : EXIT_CODE));
  return {
    concurrency: input.read("concurrency", CONCURRENCY) ?? 1,
    timeLimitMs: input.read("time-limit", TIME_LIMIT) ?? (isPost ? POST_TIME_LIMIT_MS : undefined),
    permanentCodes,
    handler:
      exec === undefined
        ? webhookHandler(await readWebhook(input, context), permanentCodes)
        : commandHandler(exec, context.streams),
  };
}

/** Receivers choose their own names for credentials, so any other header may be one. */
const PUBLIC_HEADER = /^(?:accept(?:-.+)?|content-.+|user-agent)$/;

/** The errors do not quote the URL or a header's value, which may be secrets. */
async function readWebhook(input: CommandInput, context: CommandContext): Promise<Webhook> {
  const given = input.value("post") ?? "";
  const lines = given.startsWith("@") ? await readSecrets(given.slice(1), "--post") : [given];
  const text = lines.join(" ").trim();
  if (!/^https?:\/\/[^\s/]\S*$/i.test(text) || !URL.canParse(text)) {
    throw new UsageError(
      "Cannot read --post: expected one URL that begins with http:// or https://",
    );
  }
  const url = new URL(text);
  if (url.username !== "" || url.password !== "") {
    throw new UsageError(
      "Cannot use credentials in the URL of --post: set an Authorization header with --post-headers",
    );
  }
  const headers = await readHeaders(input.value("post-headers"), context);
  const secret = Object.keys(headers).find((name) => !PUBLIC_HEADER.test(name));
  const isExposed = url.protocol === "http:" && !isOnThisMachine(text);
  if (secret !== undefined && isExposed && !input.has("post-insecure")) {
    throw new UsageError(
      `Cannot send the header ${secret} to ${url.origin} in plain text, where it can be intercepted: use https://, or add --post-insecure if you trust the network`,
    );
  }
  const signingKeys = await readSigningKeys(input.value("post-secret-file"), context);
  const replaced = Object.keys(headers).find((name) => SIGNATURE_HEADER.test(name));
  if (signingKeys.length > 0 && replaced !== undefined) {
    throw new UsageError(`Cannot set the header ${replaced}: it is reserved in signed requests`);
  }
  const recordHeaders = input.values("post-record-headers").flatMap(splitList).map(readPassedName);
  return { url, headers, recordHeaders, signingKeys };
}

function readPassedName(written: string): string {
  const name = written.toLowerCase();
  const refusal = (why: string) =>
    new UsageError(`Cannot use ${written} in --post-record-headers: ${why}`);
  if (name !== "*" && !PASSED_NAME.test(name.replace(/\*$/, ""))) {
    throw refusal("expected a header name, or a prefix followed by *");
  }
  // A valid trace context is always passed on.
  if (name !== "traceparent" && isProtected(name))
    throw refusal("a record must not set this header");
  return name;
}

/** An empty file or variable is an error, so that a secret that failed to load does not turn signing off. */
async function readSigningKeys(path: string | undefined, { env }: CommandContext) {
  const text =
    path === undefined
      ? env[SECRET_VARIABLE]
      : (await readSecrets(path, "--post-secret-file")).join(" ");
  return (text?.trim().split(/\s+/) ?? []).map((secret, at) => {
    const key = signingKeyOf(secret);
    if (key !== undefined) return key;
    throw new UsageError(
      `Cannot use signing key ${at + 1} of ${path ?? SECRET_VARIABLE}: expected ${SECRET_FORMAT}`,
    );
  });
}

async function readHeaders(path: string | undefined, { env }: CommandContext) {
  const lines =
    path === undefined
      ? (env[HEADERS_VARIABLE]?.match(/\S.*/g) ?? [])
      : await readSecrets(path, "--post-headers");
  if (path !== undefined && lines.length === 0) {
    throw new UsageError(`Cannot use ${path} for --post-headers: the file contains no header`);
  }
  const headers = new Map<string, string>();
  for (const [at, line] of lines.entries()) {
    const refusal = (why: string) =>
      new UsageError(`Cannot use header ${at + 1} of ${path ?? HEADERS_VARIABLE}: ${why}`);
    const [, written = "", value] = HEADER_LINE.exec(line.trim()) ?? [];
    const name = written.toLowerCase();
    if (value === undefined) throw refusal('expected "Name: value" in printable ASCII');
    if (RESERVED_HEADER.test(name)) throw refusal(`the name ${written} is reserved`);
    if (headers.has(name)) throw refusal(`${written} is already set`);
    headers.set(name, value);
  }
  return Object.fromEntries(headers);
}
