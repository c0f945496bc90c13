/* The settings of PostgreSQL that the relay's sessions need. They follow those in libpq's `options`, and so replace them. */

/** A setting in `options`. Other words there are for a proxy, such as Neon's `endpoint=ID`. */
export const SETTING = /(?<!\S)(?:-c\s*|--)([^\s=]+)=((?:\\.|[^\s\\])*)/gs;

/** These are start-up options, because a pooler in transaction mode would pass the effect of SET on to the application. */
export function ownOptions(timeoutMs: number): string {
  const settings = [
    // An outbox is empty at one moment and huge at the next, so its statistics must not choose the plans.
    "enable_seqscan=off",
    "enable_bitmapscan=off",
    "enable_sort=off",
    "jit=off",
    // A policy then causes an error instead of hiding rows.
    "row_security=off",
    "default_transaction_isolation=read\\ committed",
    // The driver reads no other encoding.
    "client_encoding=UTF8",
    `idle_session_timeout=${timeoutMs}`,
    `statement_timeout=${timeoutMs}`,
  ];
  return settings.map((setting) => `-c ${setting}`).join(" ");
}

/** The settings in `options`, as PostgreSQL reads them. */
export function settingsOf(options: string): { name: string; value: string }[] {
  return [...options.matchAll(SETTING)].map(([, name = "", value = ""]) => ({
    name: name.replaceAll("-", "_").toLowerCase(),
    value: value.replace(/\\(.)/gs, "$1"),
  }));
}
