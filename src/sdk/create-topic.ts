import { ByteWriter } from "../base/bytes.ts";
import { CREATE_TOPIC_REQUEST_TOPIC_TAG } from "../gen/fields.ts";
import { AdminCalls } from "./admin/calls.ts";
import { TOPIC_FIELDS } from "./admin/json.ts";
import { checkKnown } from "./input.ts";
import type { Session } from "./session.ts";
import { createTopic } from "./topic-calls.ts";
import { withRetries } from "./transport/retry.ts";
import type { CreateTopicOptions, Log, Topic, TopicOptions } from "./types.ts";

const OPTIONS = { ...TOPIC_FIELDS, ifExists: 1 };

/** `Array.map` passes a list, after an index in place of the options. */
export type TopicArguments = [
  name: string,
  options?: CreateTopicOptions & Partial<TopicOptions>,
  list?: unknown,
];

/** `Log.createTopic`. @throws {LogError} @throws {TypeError} */
export async function ensureTopic(
  log: Log & Session,
  ...[name, options, list]: TopicArguments
): Promise<Topic> {
  if (options !== undefined && !Array.isArray(list)) checkKnown(options, { ...OPTIONS, schema: 1 });
  const schema = options?.schema;
  const handle = schema === undefined ? log.topic(name) : log.topic(name, { schema });
  // As in the other methods, an option may be inherited or be a getter of a class.
  const given = Object.keys(OPTIONS)
    .map((option) => [option, options?.[option as keyof CreateTopicOptions]])
    .filter(([, value]) => value !== undefined);
  if (given.length === 0) await createPlain(log, name);
  else
    await createTopic(new AdminCalls(log), name, {
      ifExists: "keep",
      ...Object.fromEntries(given),
    });
  return handle as Topic;
}

/** Without settings there is nothing to compare, so one call is enough. */
async function createPlain(log: Session, name: string): Promise<void> {
  const { calls, closing } = log;
  const request = new ByteWriter().u8(CREATE_TOPIC_REQUEST_TOPIC_TAG).text(name).finish();
  const create = () => calls.call("TopicService/CreateTopic", request, closing);
  try {
    await withRetries(calls, log.timeoutMs, closing, () => log.waitsForServer, create);
  } catch (thrown) {
    if (calls.failureOf(thrown).reason !== "TOPIC_EXISTS") throw thrown;
  }
}
