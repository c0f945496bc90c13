import { EMPTY_BYTES } from "../../base/bytes.ts";
import { CommandError, UsageError } from "../../base/command-errors.ts";
import { pause } from "../../base/pause.ts";
import {
  type DeletionCalls,
  deletablePageOf,
  deleteListedKeys,
  ERASURE_CALL_MS,
} from "../../client-core/key-deletion.ts";
import { BatchEncoder, encodeFrame } from "../../client-core/records.ts";
import { ReadConsistency } from "../../gen/proglog/v1/record_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { failureOf } from "../client/failure.ts";
import { appendBatch } from "../client/single-batch.ts";
import { type CommandInput, flag, YES_FLAG } from "../command.ts";
import { BINARY_PREFIX_FLAG, printKey, readKeys, readPrefix } from "../consume/selection.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, withFix } from "../errors.ts";
import { CALLS_AT_ONCE } from "../partitions.ts";
import { plural, progressOf } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import { keptHistoryRisk, warnOf } from "../status/setting-risks.ts";

const PAGE_KEYS = 1_000;
/** More than a tombstone has besides its key. */
const TOMBSTONE_BYTES = 32;
const ERASURE_RETRY_MS = 1_000;

type Selector = { readonly key: Uint8Array } | { readonly keyPrefix: Uint8Array };

export const deleteKeysCommand = serverCommand({
  words: ["delete-keys"],
  summary: "Delete a key, or all keys with a prefix, with their records.",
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
    flag(
      "--erase",
      "Erase the records of the topic's deleted keys now, and wait until every replica has finished with these keys. Otherwise that happens within compaction-max-lag. A key's unfinished jobs must run or be canceled first.",
    ),
    YES_FLAG,
  ],
  details: [
    "The command lists the keys, and appends a tombstone for each in every partition that has it. Stop the appends to these keys first. If the command fails, run it again.",
    "It needs the permissions read and delete on the keys. --erase needs delete on the whole topic, or manage.",
  ],
  async call(server, input, context) {
    const topic = input.argument("TOPIC");
    const selector = readSelector(input);
    const which =
      "key" in selector
        ? `named ${printKey(selector.key)}`
        : `with the prefix ${printKey(selector.keyPrefix)}`;
    const calls = listCalls(server, selector);
    if (!input.has("yes")) {
      const { count } = await deleteListedKeys(topic, calls);
      // Keys that are written from now on have not been confirmed.
      if (count === 0) {
        context.say(`Topic ${topic} has no keys ${which}`);
        return input.has("erase") ? await erase(server, topic, selector, context) : undefined;
      }
      await context.confirm(`Delete ${plural(count, "key")} ${which} from topic ${topic}`, false);
    }
    const { count, keepsHistory } = await deleteKeys(server, topic, calls, context);
    context.say(`Deleted ${plural(count, "key")} ${which} from topic ${topic}`);
    if (input.has("erase")) await erase(server, topic, selector, context);
    else if (keepsHistory) warnOf([keptHistoryRisk(topic, input)], context);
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

function listCalls({ log }: ServerConnection, selector: Selector): DeletionCalls {
  // Any other list would omit the keys behind an open transaction.
  const request = {
    ...selector,
    deletable: true,
    consistency: ReadConsistency.LINEARIZABLE,
    pageSize: PAGE_KEYS,
  };
  return {
    callsAtOnce: CALLS_AT_ONCE,
    failureOf,
    async list({ name, topicId }, pageToken) {
      const page = await log.listKeys({
        ...request,
        topic: name,
        topicId: BigInt(topicId),
        pageToken,
      });
      return deletablePageOf(page);
    },
  };
}

async function deleteKeys(
  server: ServerConnection,
  topic: string,
  calls: DeletionCalls,
  context: CommandContext,
) {
  let doneCount = 0;
  const remove: DeletionCalls["remove"] = async (place, keys) => {
    const encoder = new BatchEncoder({
      recordsMax: keys.length,
      bytesMax: keys.reduce((sum, { length }) => sum + length + TOMBSTONE_BYTES, 0),
    });
    for (const key of keys)
      encoder.add(encodeFrame({ key, headers: [], isDeletion: true }), EMPTY_BYTES, 0, 0);
    await appendBatch(server, place, encoder.take());
    doneCount += keys.length;
  };
  const progress = progressOf("keys deleted");
  const endProgress = context.showProgress("none", () => progress(doneCount, undefined));
  try {
    return await deleteListedKeys(topic, { ...calls, remove });
  } catch (cause) {
    if (doneCount === 0 || context.interrupted.aborted) throw cause;
    const failure = failureOf(cause);
    const lines = withFix(`Cannot delete all of the keys: ${failure.message}`, failure.reason);
    const message = [...lines, `Deleted ${plural(doneCount, "key")}. Run the command again`].join(
      "\n",
    );
    throw new CommandError(message, { exitCode: exitCodeOf(failure), cause });
  } finally {
    endProgress();
  }
}

async function erase(
  { topics, callOptions }: ServerConnection,
  topic: string,
  selector: Selector,
  context: CommandContext,
): Promise<void> {
  for (let said: string | undefined; ;) {
    try {
      // The first call is short, so that the user learns what the erasure waits for.
      await topics.eraseDeletedKeys(
        { topic, ...selector },
        said === undefined ? callOptions : { ...callOptions, timeoutMs: ERASURE_CALL_MS },
      );
      return context.say(`Erased the deleted keys of topic ${topic} on all replicas`);
    } catch (thrown) {
      const { isRetryable, message, reason } = failureOf(thrown);
      if (!isRetryable || reason === undefined || context.interrupted.aborted) throw thrown;
      if (message !== said) context.say(`${message}; waiting`);
      said = message;
    }
    await pause(new SystemClock(), ERASURE_RETRY_MS, context.interrupted);
  }
}
