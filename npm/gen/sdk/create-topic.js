// Generated from src/sdk/create-topic.ts by "npm run generate -- code". Do not edit.
import { ByteWriter } from "../base/bytes.js";
import { AdminCalls } from "./admin/calls.js";
import { TOPIC_FIELDS } from "./admin/json.js";
import { checkKnown } from "./input.js";
import { createTopic } from "./topic-calls.js";
import { withRetries } from "./transport/retry.js";
const OPTIONS = { ...TOPIC_FIELDS, ifExists: 1 };
/** `Log.createTopic`. @throws {LogError} @throws {TypeError} */
export async function ensureTopic(log, ...[name, options, list]) {
    if (options !== undefined && !Array.isArray(list))
        checkKnown(options, { ...OPTIONS, schema: 1 });
    const schema = options?.schema;
    const handle = schema === undefined ? log.topic(name) : log.topic(name, { schema });
    // As in the other methods, an option may be inherited or be a getter of a class.
    const given = Object.keys(OPTIONS)
        .map((option) => [option, options?.[option]])
        .filter(([, value]) => value !== undefined);
    if (given.length === 0)
        await createPlain(log, name);
    else
        await createTopic(new AdminCalls(log), name, {
            ifExists: "keep",
            ...Object.fromEntries(given),
        });
    return handle;
}
/** Without settings there is nothing to compare, so one call is enough. */
async function createPlain(log, name) {
    const { calls, closing } = log;
    const request = new ByteWriter().u8(/* CREATE_TOPIC_REQUEST_TOPIC_TAG */ 0x0a).text(name).finish();
    const create = () => calls.call("TopicService/CreateTopic", request, closing);
    try {
        await withRetries(calls, log.timeoutMs, closing, () => log.waitsForServer, create);
    }
    catch (thrown) {
        if (calls.failureOf(thrown).reason !== "TOPIC_EXISTS")
            throw thrown;
    }
}
