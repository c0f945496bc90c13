// Generated from src/sdk/logging.ts by "npm run generate -- code". Do not edit.
/** Writes to the client's logger. If there is none, or it fails, the message goes to the console. */
export function report(log, level, text, details) {
    const { logger } = log.host;
    const message = `proglog: ${text}`;
    const write = async () => (logger ? logger[level](message, details) : console[level](message));
    write().catch(() => console[level](message));
}
