// Generated from src/sdk/shared-worker/shared-stream.ts by "npm run generate -- code". Do not edit.
import { ByteWriter, readVarint } from "../../base/bytes.js";
import { HEARTBEAT_MS } from "../../client-core/address-health.js";
import { encodeDuration, encodePacked, FieldCursor } from "../../client-core/wire.js";
import { LogError, withMore } from "../log-error.js";
const ANSWER_SILENCE_MS = 10_000;
const SUBSCRIPTIONS_MAX = 1_000;
/** What may wait for a subscriber. One that takes nothing for long is a tab that was closed, or stands still. */
const WAITING_BYTES_MAX = 2 ** 20;
const WAITING_MS_MAX = 60_000;
/** Also a message without bytes waits. */
const MESSAGE_COST = 64;
/** One stream of FollowService for all subscriptions, open as long as there are any. */
export class SharedStream {
    #calls;
    #open = new Map();
    /** What the server is to be told. */
    #added = new Map();
    #ended = [];
    #lastId = 0;
    /** Ends the stream; undefined: there is none. */
    #stream;
    #streamId;
    #isChanging = false;
    /** The server of the stream. */
    #server = "";
    /** That server could not serve a subscription. The others stay, because it may be stale for only one partition. */
    #hasFailed = false;
    /** For subscriptions beyond those that one stream may have, and for those that need another server. */
    #more;
    constructor(calls) {
        this.#calls = calls;
    }
    /**
     * @param request a ConsumeStreamRequest
     * @param token of who reads. Default: that of the stream
     */
    subscribe(request, subscriber, token = "") {
        const isLeft = this.#hasFailed && this.#server !== this.#calls.servers.current;
        if (isLeft || this.#open.size >= SUBSCRIPTIONS_MAX) {
            this.#more ??= new SharedStream(this.#calls);
            return this.#more.subscribe(request, subscriber, token);
        }
        this.#lastId += 1;
        const id = this.#lastId;
        const open = { subscriber, waitingBytes: 0, sinceMs: 0 };
        this.#open.set(id, open);
        const writer = new ByteWriter()
            .u8(/* SUBSCRIPTION_ID_TAG */ 0x08)
            .varint(id)
            .u8(/* SUBSCRIPTION_READ_TAG */ 0x12)
            .sized(request);
        if (token !== "")
            writer.u8(/* SUBSCRIPTION_TOKEN_TAG */ 0x1a).text(token);
        this.#added.set(id, writer.finish());
        this.#advance();
        return {
            take: (byteCount) => {
                open.waitingBytes -= byteCount + MESSAGE_COST;
                open.sinceMs = this.#calls.clock.monotonicMs();
            },
            leave: () => this.#leave(id),
        };
    }
    #leave(id) {
        if (!this.#open.delete(id))
            return;
        if (!this.#added.delete(id))
            this.#ended.push(id);
        this.#advance();
    }
    #advance() {
        if (this.#open.size === 0)
            this.#close();
        else if (this.#stream === undefined)
            void this.#run();
        else if (this.#streamId !== undefined && !this.#isChanging) {
            if (this.#added.size > 0 || this.#ended.length > 0)
                void this.#change(this.#streamId);
        }
    }
    /** Never rejects. */
    async #run() {
        const { clock } = this.#calls;
        const stream = new AbortController();
        this.#stream = stream;
        // What begins in the same turn goes together.
        await undefined;
        const request = this.#takeAdded(new ByteWriter(), /* FOLLOW_REQUEST_SUBSCRIPTIONS_TAG */ 0x0a);
        const heartbeatMs = this.#calls.urls.length > 1 ? HEARTBEAT_MS : ANSWER_SILENCE_MS / 2;
        request.u8(/* FOLLOW_REQUEST_HEARTBEAT_INTERVAL_TAG */ 0x12).sized(encodeDuration(heartbeatMs));
        const onSilence = () => {
            stream.abort(this.#calls.timeoutError("the server stopped responding"));
        };
        let cancel = clock.schedule(ANSWER_SILENCE_MS, onSilence);
        let error = ended();
        try {
            const method = "FollowService/Follow";
            for await (const fields of this.#calls.consumeStream(request.finish(), stream.signal, method, (server) => {
                this.#server = server;
            })) {
                cancel();
                cancel = clock.schedule(ANSWER_SILENCE_MS, onSilence);
                this.#receive(fields);
            }
        }
        catch (thrown) {
            error = this.#calls.failureOf(stream.signal.aborted ? stream.signal.reason : thrown);
        }
        cancel();
        if (this.#stream !== stream)
            return;
        // Such as expired credentials: the next call has others.
        const isRetryable = this.#streamId !== undefined || error.isRetryable;
        const open = [...this.#open.values()];
        this.#close();
        for (const { subscriber } of open)
            subscriber.end(withMore(error, { isRetryable }));
    }
    #close() {
        const stream = this.#stream;
        this.#stream = undefined;
        this.#streamId = undefined;
        this.#hasFailed = false;
        this.#open.clear();
        this.#added.clear();
        this.#ended = [];
        stream?.abort();
    }
    /** Tells the server what has changed. Never rejects. */
    async #change(streamId) {
        const stream = this.#stream;
        this.#isChanging = true;
        const added = [...this.#added.keys()];
        const endedIds = this.#ended.splice(0, SUBSCRIPTIONS_MAX);
        const request = new ByteWriter().u8(/* CHANGE_SUBSCRIPTIONS_REQUEST_STREAM_ID_TAG */ 0x0a).sized(streamId);
        if (endedIds.length > 0) {
            request.u8(/* CHANGE_SUBSCRIPTIONS_REQUEST_ENDED_IDS_TAG */ 0x12).sized(encodePacked(endedIds));
        }
        this.#takeAdded(request, /* CHANGE_SUBSCRIPTIONS_REQUEST_ADDED_TAG */ 0x1a);
        try {
            const method = "FollowService/ChangeSubscriptions";
            await this.#calls.call(method, request.finish(), stream?.signal);
        }
        catch (thrown) {
            const error = this.#calls.failureOf(thrown);
            if (this.#stream === stream) {
                const isRefused = error.reason === "RATE_LIMITED" && endedIds.length === 0;
                if (isRefused)
                    for (const id of added)
                        this.#end(id, error);
                // It is not known what the stream has now: another one begins with all subscriptions.
                else
                    stream?.abort(error);
            }
        }
        this.#isChanging = false;
        this.#advance();
    }
    #takeAdded(writer, tag) {
        for (const subscription of this.#added.values())
            writer.u8(tag).sized(subscription);
        this.#added.clear();
        return writer;
    }
    #receive(fields) {
        const size = { value: 0, next: 0 };
        let id = 0;
        for (const { no, data } of fields) {
            readVarint(data, 0, size);
            const content = data.subarray(size.next);
            if (no === /* FOLLOW_RESPONSE_SUBSCRIPTION_ID_NUMBER */ 3)
                id = size.value;
            else if (no === /* FOLLOW_RESPONSE_READ_NUMBER */ 4)
                this.#pass(id, content);
            else if (no === /* FOLLOW_RESPONSE_END_NUMBER */ 5)
                this.#end(id, ended(content));
            else if (no === /* FOLLOW_RESPONSE_STREAM_ID_NUMBER */ 1) {
                this.#streamId = content;
                this.#advance();
            }
        }
    }
    #pass(id, message) {
        const open = this.#open.get(id);
        if (open === undefined)
            return;
        const nowMs = this.#calls.clock.monotonicMs();
        if (open.waitingBytes === 0)
            open.sinceMs = nowMs;
        open.waitingBytes += message.length + MESSAGE_COST;
        open.subscriber.message(message);
        if (open.waitingBytes <= WAITING_BYTES_MAX && nowMs - open.sinceMs <= WAITING_MS_MAX)
            return;
        this.#leave(id);
        open.subscriber.end();
    }
    #end(id, error) {
        const open = this.#open.get(id);
        this.#open.delete(id);
        if (open && error.reason && this.#calls.servers.leave(this.#server, error))
            this.#hasFailed = true;
        open?.subscriber.end(error);
        this.#advance();
    }
}
/**
 * Whatever the reason: readers go on by other calls, and learn there whether that is still possible.
 * @param end the server's SubscriptionEnd
 */
function ended(end = new Uint8Array()) {
    let reason;
    const field = new FieldCursor();
    field.reset(end);
    while (field.next()) {
        if (field.tag === /* SUBSCRIPTION_END_REASON_TAG */ 0x0a)
            reason = new TextDecoder().decode(end.subarray(field.start, field.end));
    }
    return new LogError("the stream was closed", { code: "unavailable", reason, isRetryable: true });
}
