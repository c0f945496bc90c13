import { CommandError, UsageError } from "../../base/command-errors.ts";
import { pause } from "../../base/pause.ts";
import {
  type DeleteKeysResponse,
  DeleteKeysResponseSchema,
} from "../../gen/proglog/v1/log_service_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { failureOf } from "../client/failure.ts";
import { type CommandInput, flag, OUTPUT_FLAG, YES_FLAG } from "../command.ts";
import { BINARY_PREFIX_FLAG, printKey, readKeys, readPrefix } from "../consume/selection.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, withFix } from "../errors.ts";
import { plural, progressOf, protoJson } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import { keptHistoryRisk, warnOf } from "../status/setting-risks.ts";

/** Each call for an erasure also covers the tombstones since the previous one, so short calls might never succeed. */
const ERASURE_CALL_MS = 600_000;
const RETRY_MS = 1_000;

type Selector = { readonly key: Uint8Array } | { readonly keyPrefix: Uint8Array };

export const deleteKeysCommand = serverCommand({
  words: ["delete-keys"],
  summary: "Delete a key, or all keys with a prefix, with their records and jobs.",
  examples: {
    "proglog delete-keys orders --key order-17": "Delete one key.",
    "proglog delete-keys chats --key-prefix ann/ --erase --yes":
      "Delete all keys of a user without a prompt, and wait until no server has their records in any file.",
  },
  arguments: [{ name: "TOPIC", help: "Topic that has the keys.", offers: "topics" }],
  flags: [
    flag("-k, --key TEXT", "Delete this key."),
    flag("--key-base64 BASE64", "Like --key, for a binary key encoded in base64."),
    flag("--key-prefix TEXT", "Delete all keys that begin with this text."),
    BINARY_PREFIX_FLAG,
    flag("--erase", "Wait until no replica has the records of these keys in any file."),
    flag("--dry-run", "Count the keys and their unfinished jobs, and delete nothing."),
    YES_FLAG,
    OUTPUT_FLAG,
  ],
  details: [
    "The server appends a tombstone for each key in every partition that has it, cancels the keys' unfinished jobs in all consumer groups, and begins to erase their records at once. Stop the appends to these keys first. If the command fails, run it again.",
    "It needs the permission delete on the keys.",
  ],
  async call(server, input, context) {
    const topic = input.argument("TOPIC");
    const selector = readSelector(input);
    const request = { topic, ...selector };
    const erase = input.has("erase");
    const deleteKeys = (validateOnly: boolean) =>
      untilDone(
        server,
        context,
        validateOnly ? "keys found" : "keys deleted",
        (resumeToken, options) =>
          server.log.deleteKeys({ ...request, erase, validateOnly, resumeToken }, options),
      );
    const erased = `Erased the deleted keys of topic ${topic} on all replicas`;
    const which =
      "key" in selector
        ? `named ${printKey(selector.key)}`
        : `with the prefix ${printKey(selector.keyPrefix)}`;
    const describe = ({ keyCount, jobCount }: DeleteKeysResponse, cancel: string) =>
      `${plural(keyCount, "key")} ${which} from topic ${topic}${jobCount > 0 ? `, and ${cancel} ${plural(jobCount, "job")}` : ""}`;
    const print = (result: DeleteKeysResponse) =>
      context.print(protoJson(DeleteKeysResponseSchema, result));
    if (input.has("dry-run") || !input.has("yes")) {
      const found = await deleteKeys(true);
      if (input.has("dry-run")) {
        print(found);
        return context.say(`Would delete ${describe(found, "cancel")}`);
      }
      const isEmpty = found.keyCount + found.jobCount === 0n;
      if (isEmpty) context.say(`Topic ${topic} has no keys ${which}`);
      if (isEmpty && !erase && !context.isStdinTerminal) return print(found);
      // No list shows those records, and the deletion also covers the keys that are written from now on.
      const question = isEmpty
        ? "Delete them anyway, to erase their trimmed and aborted records"
        : `Delete ${describe(found, "cancel")}`;
      await context.confirm(question, false);
    }
    const deleted = await deleteKeys(false);
    print(deleted);
    context.say(`Deleted ${describe(deleted, "canceled")}`);
    if (erase) context.say(erased);
    else if (deleted.keepsHistory) warnOf([keptHistoryRisk(topic, input)], context);
  },
});

/** @throws {UsageError} */
function readSelector(input: CommandInput): Selector {
  const keyPrefix = readPrefix(input, "To remove all records, use proglog topic trim");
  if (keyPrefix !== undefined) return { keyPrefix };
  const [key, another] = readKeys(input);
  if (key !== undefined && another === undefined) return { key };
  throw new UsageError("Cannot delete keys: specify one --key, or --key-prefix");
}

/** Repeats the call while the server has work left, and after a temporary failure for as long as `--timeout`. */
async function untilDone<Response>(
  { callOptions }: ServerConnection,
  context: CommandContext,
  counted: string,
  call: (resumeToken: string, options: ServerConnection["callOptions"]) => Promise<Response>,
): Promise<Response> {
  const clock = new SystemClock();
  const done = { resumeToken: "", keyCount: 0, mayBeDone: false };
  const progress = progressOf(counted);
  const endProgress = context.showProgress("none", () => progress(done.keyCount, undefined));
  let progressMs = clock.monotonicMs();
  /** What the erasure waits for. The first call is short, so that the user learns that. */
  let awaited: string | undefined;
  try {
    for (;;) {
      try {
        const options = awaited === undefined ? {} : { timeoutMs: ERASURE_CALL_MS };
        return await call(done.resumeToken, { ...callOptions, ...options });
      } catch (cause) {
        if (context.interrupted.aborted) throw cause;
        const failure = failureOf(cause);
        const { isRetryable, message, metadata, reason } = failure;
        done.resumeToken = metadata["resumeToken"] ?? done.resumeToken;
        done.keyCount = Number(metadata["keyCount"] ?? done.keyCount);
        done.mayBeDone ||= metadata["outcome"] === "unknown";
        if (reason === "DELETION_PENDING" || reason === "ERASURE_PENDING")
          progressMs = clock.monotonicMs();
        if (reason === "DELETION_PENDING") continue;
        if (reason === "ERASURE_PENDING") {
          if (message !== awaited) context.say(`${message}; waiting`);
          awaited = message;
        }
        const isLate = clock.monotonicMs() - progressMs >= callOptions.timeoutMs;
        const mayWait = reason === "ERASURE_PENDING" || !isLate;
        if (!isRetryable || reason === undefined || !mayWait) {
          if (!done.mayBeDone) throw cause;
          const lines = [
            ...withFix(`Cannot finish the deletion: ${message}`, reason),
            `Deleted at least ${plural(done.keyCount, "key")}. Run the command again`,
          ];
          throw new CommandError(lines.join("\n"), { exitCode: exitCodeOf(failure), cause });
        }
      }
      await pause(clock, RETRY_MS, context.interrupted);
    }
  } finally {
    endProgress();
  }
}
