// Generated from src/sdk/logging.ts by "npm run generate". Do not edit.
/** Writes to the client's logger. If there is none, or it throws, the message goes to the console. */
export function report(log, level, text, details) {
    const { logger } = log.host;
    const message = `proglog: ${text}`;
    try {
        if (logger)
            logger[level](message, details);
        else
            console[level](message);
    }
    catch {
        console[level](message);
    }
}
