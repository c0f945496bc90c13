// Generated from src/client-core/queue-settings.ts by "npm run generate -- code". Do not edit.
/** The settings of a job queue, for `createQueue` and `proglog queue create`. */
import { retriesLastMs } from "../base/retries.js";
import { printDuration } from "../base/units.js";
/** The server's default, from which the number of attempts is derived. */
export const QUEUE_RETRY_DELAY_MS = 1_000;
export const AFTER_DEAD_LETTER = ["continue", "block"];
/** Returns a warning if an existing group differs from the request. Longer retries are no difference. */
export function groupWarning(topic, group, wanted, found) {
    const [facts, flags] = [[], []];
    const lastMs = retriesLastMs(found.retryDelayMs, found.attemptsMax);
    if (lastMs < wanted.retryForMs) {
        facts.push(`its retries last only ${printDuration(lastMs)}`);
        if (found.retryDelayMs === 0)
            flags.push(`--retry-delay ${print(QUEUE_RETRY_DELAY_MS)}`);
        flags.push(`--retry-for ${print(wanted.retryForMs)}`);
    }
    if (wanted.continues !== undefined && wanted.continues !== found.continues) {
        facts.push(`its after-dead-letter is ${found.continues ? "continue" : "block"}`);
        flags.push(`--after-dead-letter ${wanted.continues ? "continue" : "block"}`);
    }
    for (const [choice, flag] of [
        ["leaseMs", "lease"],
        ["decodeGraceMs", "decode-grace"],
        ["holdsRetention", "holds-retention"],
        ["concurrencyMax", "max-concurrency"],
        ["rateMax", "max-rate"],
        ["ratePeriodMs", "rate-period"],
        ["skipsTombstones", "skip-tombstones"],
    ]) {
        const [asked, kept = 0] = [wanted[choice], found[choice]];
        if (asked === undefined || asked === kept)
            continue;
        const show = choice === "concurrencyMax" || choice === "rateMax" ? String : print;
        facts.push(`its ${flag} is ${show(kept)}`);
        flags.push(`--${flag} ${show(asked)}`);
    }
    if (flags.length === 0)
        return undefined;
    return `the group ${group} of topic ${topic} exists, and ${facts.join(", and ")}. To change that, run: proglog queue update ${topic} ${group} ${flags.join(" ")}`;
}
export function retentionWarning(topic, group, wantedMs, foundMs) {
    if (wantedMs === foundMs)
        return undefined;
    return `the topic ${topic} exists, and its retention is ${foundMs === 0 ? "unlimited" : print(foundMs)}. To change that, run: proglog queue update ${topic} ${group} --retention ${print(wantedMs)}`;
}
function print(value) {
    if (typeof value === "number")
        return printDuration(value);
    return value ? "on" : "off";
}
