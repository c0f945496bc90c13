// Generated from src/sdk/test-helpers.ts by "npm run generate -- code". Do not edit.
/** Helpers for the tests of a program: a real server, and jobs without one. See docs/guides/testing.md. */
import { mkdtempSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BOOLEAN, having, NUMBER, SIGNAL, STRING } from "../base/option-names.js";
import { randomId } from "../client-core/random.js";
import { contentsOf, decodeDuration, numberIn } from "../client-core/wire.js";
import { startProgram } from "../platform/start-program.js";
import { ttlOf } from "./append/record-options.js";
import { toRetryDelayMs } from "./groups/attempts.js";
import { checkKnown } from "./input.js";
import { checkExpected, readsOfGiven } from "./transactions/given-records.js";
import { Staging, stagedRecord } from "./transactions/staging.js";
import { addData } from "./values/schema.js";
import { bytesOf, partsOf } from "./values/values.js";
const START_MS_MAX = 60_000;
const OUTPUT_LENGTH_MAX = 10_000;
/**
 * Starts a server on a free port of 127.0.0.1, with a temporary data directory that it does not sync. The executable is the
 * one that the variable `PROGLOG_BIN` names, or else `proglog` on the PATH. The server stops if this process is killed.
 *
 * @param options `flags` are further arguments of `proglog serve`
 * @throws {Error} if the executable is missing, or the server does not start
 */
export async function startTestServer(options = {}) {
    checkKnown(options, { flags: having("map", "an array of strings") });
    const program = process.env["PROGLOG_BIN"] || "proglog";
    const dir = mkdtempSync(join(tmpdir(), "proglog-test-"));
    // The machine's own settings could make the server join a real cluster.
    const config = join(dir, "empty.toml");
    writeFileSync(config, "");
    const variables = Object.entries(process.env).filter(([name]) => !name.startsWith("PROGLOG_"));
    const flags = ["--config", config, "--data-dir", join(dir, "data"), "--sync", "none"];
    const args = ["serve", "--listen", "127.0.0.1:0", ...flags, ...(options.flags ?? [])];
    const env = { ...Object.fromEntries(variables), PROGLOGTEST_OWNER_PID: `${process.pid}` };
    const { child, stop } = startProgram(program, args, env);
    const [ready, ended] = [Promise.withResolvers(), Promise.withResolvers()];
    const refuse = (why) => ready.reject(new Error(`Cannot start ${program}: ${why}`));
    let output = "";
    child.stderr.on("data", (chunk) => {
        output = `${output}${chunk}`.slice(-OUTPUT_LENGTH_MAX);
        const address = /^listening on (\S+)\r?\n/m.exec(output)?.[1];
        if (address !== undefined)
            ready.resolve(`http://${address}`);
    });
    child.on("error", ({ message }) => {
        refuse(`${message}. Put proglog on the PATH, or set PROGLOG_BIN to its path`);
        ended.resolve();
    });
    child.on("close", () => {
        refuse(`it has exited. ${output}`);
        ended.resolve();
    });
    process.once("exit", stop);
    const close = async () => {
        process.off("exit", stop);
        stop();
        await ended.promise;
        // Windows releases the files of a terminated process a moment later.
        await rm(dir, { recursive: true, force: true, maxRetries: 10 });
    };
    const timer = setTimeout(() => refuse(`it is not ready after a minute. ${output}`), START_MS_MAX);
    try {
        return { address: await ready.promise, close };
    }
    catch (error) {
        await close();
        throw error;
    }
    finally {
        clearTimeout(timer);
    }
}
export async function testJob(given, options = {}) {
    checkKnown(options, {
        attempt: NUMBER,
        isLastAttempt: BOOLEAN,
        idempotencyKey: STRING,
        signal: SIGNAL,
        schema: 1,
    });
    const { schema, attempt = 1, isLastAttempt, idempotencyKey = randomId() } = options;
    const parts = partsOf(given, schema !== undefined);
    const copy = (content) => Uint8Array.from(bytesOf(content));
    const [time, ttl] = [new Date(), ttlOf(parts)];
    const record = {
        offset: 0,
        time,
        key: copy(parts.key),
        value: copy(parts.value),
        headers: Object.fromEntries(parts.headers.map(([name, value]) => [name, copy(value)])),
        isDeletion: parts.isDeletion,
        clientTime: given.clientTime,
        notBefore: parts.options?.notBefore,
        ...(ttl !== undefined && { ttl, expiryTime: ttl ? new Date(+time + ttl) : undefined }),
        text: () => new TextDecoder("utf-8", { ignoreBOM: true }).decode(record.value),
        json: () => JSON.parse(record.text()),
    };
    // As with a delivered record, a spread does not copy it.
    Object.defineProperty(record, "id", { value: parts.options?.id });
    const refusal = schema && (await addData(schema, record));
    if (refusal)
        throw refusal;
    const signal = options.signal ?? new AbortController().signal;
    const transaction = new Staging(undefined, () => signal);
    const state = new Staging(undefined, () => signal);
    const reads = readsOfGiven(async (name) => (await state.outputs())
        .filter(({ topic }) => topic === name)
        .map((one, offset) => Object.assign(withOptions(stagedRecord(one), one.options, record.time), { offset })));
    const job = {
        record,
        attempt,
        isLastAttempt,
        idempotencyKey,
        signal,
        transaction,
        async given(topic, records) {
            transaction.readFrom(reads);
            for (const one of records)
                state.append(topic, one);
            await state.outputs();
        },
        async staged() {
            for await (const [expected, last] of transaction.expected())
                checkExpected(expected, last);
            return (await transaction.outputs()).map((one) => ({
                topic: one.topic,
                record: withOptions(stagedRecord(one), one.options, record.time),
            }));
        },
        retryAfter: (delay) => void Object.assign(job, { retryAfterMs: toRetryDelayMs(delay) }),
        fail: (error) => void Object.assign(job, { error }),
    };
    return job;
}
/** Adds the ID and the due time of an encoded RecordOptions message, as a server would at the time `now`. */
function withOptions(record, options, now) {
    if (options === undefined)
        return record;
    const [id] = contentsOf(options, /* RECORD_OPTIONS_ID_TAG */ 0x12);
    if (id)
        Object.defineProperty(record, "id", { value: new TextDecoder().decode(id) });
    const [delay] = contentsOf(options, /* RECORD_OPTIONS_DELAY_TAG */ 0x1a);
    const dueMs = delay
        ? now.getTime() + decodeDuration(delay)
        : numberIn(options, /* RECORD_OPTIONS_NOT_BEFORE_UNIX_US_TAG */ 0x20) / 1_000;
    return dueMs > 0 ? Object.assign(record, { notBefore: new Date(dueMs) }) : record;
}
