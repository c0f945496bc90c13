// Generated from src/sdk/read/lists-and-pages.ts by "npm run generate -- code". Do not edit.
/**
 * The entries of `readBatches`, `listKeys`, `readPage` and `deleteKeys`, whose code is loaded on first use. They are functions
 * and not methods, because programs implement `Topic`.
 */
import { invalid } from "../input.js";
export async function* readBatches(topic, options = {}) {
    yield* await internalsOf(topic).later(() => import("./read-batches.js"), options, async (module, call) => module.readBatches(call));
}
export async function listKeys(topic, options = {}) {
    return await internalsOf(topic).later(() => import("./list-keys.js"), options, (module, call) => module.listKeys(call));
}
export async function readPage(topic, options = {}) {
    return await internalsOf(topic).later(() => import("./read-page.js"), options, (module, call) => module.readPage(call));
}
export async function deleteKeys(topic, options = {}) {
    return await internalsOf(topic).later(() => import("../delete-keys.js"), options, (module, call) => module.deleteKeys(call));
}
function internalsOf(topic) {
    if (topic?.later === undefined) {
        throw invalid(topic, "a topic", "the result of createTopic or topic");
    }
    return topic;
}
