import type { Session } from "./session.ts";
import type { LogDetails, Logger } from "./types.ts";

/** Writes to the client's logger. If there is none, or it fails, the message goes to the console. */
export function report(
  log: Pick<Session, "host">,
  level: keyof Logger,
  text: string,
  details: LogDetails,
): void {
  const { logger } = log.host;
  const message = `proglog: ${text}`;
  const write = async () => (logger ? logger[level](message, details) : console[level](message));
  write().catch(() => console[level](message));
}
