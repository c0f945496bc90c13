// Generated from src/sdk/append/batch-writer.ts by "npm run generate -- code". Do not edit.
import { ByteWriter, concat, varintSize, writeVarint } from "../../base/bytes.js";
import { BATCH_BYTES_MAX, BATCH_RECORDS_MAX } from "../../client-core/append/record-router.js";
import { writeOptions } from "../../client-core/produce-request.js";
import { NULL_VALUE, partsOf, toContent } from "../values/values.js";
import { encodeOptions, withTtl } from "./record-options.js";
const UTF8 = new TextEncoder();
/** Of a character of a string. */
const UTF8_BYTES_MAX = 3;
/** Up to this length a text is copied character by character: a call of `encodeInto` costs more. */
const SHORT_TEXT_MAX = 32;
/** Room for the tag and the length of a field. */
const FIELD_HEAD_BYTES_MAX = 10;
/** Writes records straight into the encoding of a batch, without anything in between. */
export class BatchWriter {
    #bytes = new Uint8Array(BATCH_BYTES_MAX);
    #size = 0;
    #count = 0;
    /** The options of the records, which follow them in the batch. */
    #options = new ByteWriter();
    get recordCount() {
        return this.#count;
    }
    /**
     * @returns false when the batch must be taken first; nothing was added then
     * @throws {TypeError} for what is no record
     */
    add(record) {
        if (this.#count === BATCH_RECORDS_MAX)
            return false;
        const before = this.#size;
        let options;
        try {
            const start = this.#begin(/* PRODUCE_REQUEST_RECORDS_TAG */ 0x12);
            if (typeof record === "string" || record instanceof Uint8Array)
                this.#write(/* RECORD_VALUE_TAG */ 0x12, record);
            else {
                const parts = partsOf(record);
                options = encodeOptions(parts.options);
                this.#writeFields(withTtl(parts));
            }
            this.#end(start);
        }
        catch (thrown) {
            this.#size = before;
            throw thrown;
        }
        // A larger record is alone in its batch.
        if (this.#count > 0 && this.#size + this.#options.size > BATCH_BYTES_MAX) {
            this.#size = before;
            return false;
        }
        if (options !== undefined)
            writeOptions(this.#options, this.#count, options);
        this.#count += 1;
        return true;
    }
    /** Gives what was written, and begins anew. */
    take() {
        const bytes = concat([this.#bytes.subarray(0, this.#size), this.#options.bytes]);
        const batch = { bytes, recordCount: this.#count };
        this.#options.reset();
        this.#size = 0;
        this.#count = 0;
        return batch;
    }
    #writeFields({ key, value, headers, isDeletion, otherFields }) {
        this.#write(/* RECORD_KEY_TAG */ 0x0a, key);
        this.#write(/* RECORD_VALUE_TAG */ 0x12, value);
        for (const [name, content] of headers) {
            const start = this.#begin(/* RECORD_HEADERS_TAG */ 0x1a);
            this.#write(/* HEADER_NAME_TAG */ 0x0a, name);
            this.#write(/* HEADER_VALUE_TAG */ 0x12, content);
            if (content === NULL_VALUE)
                this.#writeTrue(/* HEADER_IS_NULL_TAG */ 0x18);
            this.#end(start);
        }
        if (isDeletion)
            this.#writeTrue(/* RECORD_DELETION_TAG */ 0x28);
        if (otherFields.length === 0)
            return;
        this.#reserve(otherFields.length);
        this.#bytes.set(otherFields, this.#size);
        this.#size += otherFields.length;
    }
    #writeTrue(tag) {
        // In place of a length. The field may need new memory, so it comes first.
        const end = this.#begin(tag);
        this.#bytes[end - 1] = 1;
    }
    /** Begins a field whose length is known at its end. @returns where its content begins */
    #begin(tag) {
        this.#reserve(FIELD_HEAD_BYTES_MAX);
        this.#bytes[this.#size] = tag;
        this.#size += 2;
        return this.#size;
    }
    #end(start) {
        this.#putLength(start, this.#size - start, 1);
    }
    /** An empty field is left out. */
    #write(tag, content) {
        const { length } = content;
        if (length === 0)
            return;
        const bytesMax = typeof content === "string" ? length * UTF8_BYTES_MAX : length;
        this.#reserve(bytesMax + FIELD_HEAD_BYTES_MAX);
        this.#bytes[this.#size] = tag;
        const lengthBytes = varintSize(length);
        const start = this.#size + 1 + lengthBytes;
        if (typeof content === "string")
            this.#size = start + this.#writeText(content, start);
        else {
            this.#bytes.set(content, start);
            this.#size = start + length;
        }
        this.#putLength(start, this.#size - start, lengthBytes);
    }
    /** @returns its bytes @throws {TypeError} for a lone surrogate */
    #writeText(text, start) {
        const { length } = text;
        const bytes = this.#bytes;
        if (length <= SHORT_TEXT_MAX) {
            let at = 0;
            for (; at < length; at += 1) {
                const code = text.charCodeAt(at);
                if (code > 127)
                    break;
                bytes[start + at] = code;
            }
            if (at === length)
                return length;
        }
        const { written } = UTF8.encodeInto(text, bytes.subarray(start));
        if (written !== length)
            toContent(text, "value");
        return written;
    }
    /** Writes a length before its content, which moves when there is not enough room. */
    #putLength(start, length, room) {
        const missing = varintSize(length) - room;
        if (missing > 0) {
            this.#reserve(missing);
            this.#bytes.copyWithin(start + missing, start, start + length);
            this.#size += missing;
        }
        writeVarint(this.#bytes, start - room, length);
    }
    #reserve(count) {
        const wanted = this.#size + count;
        if (wanted <= this.#bytes.length)
            return;
        const grown = new Uint8Array(Math.max(wanted, 2 * this.#bytes.length));
        grown.set(this.#bytes.subarray(0, this.#size));
        this.#bytes = grown;
    }
}
