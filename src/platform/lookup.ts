import { promises as dns } from "node:dns";
import { isIP } from "node:net";
import { waitFor } from "../base/wait.ts";
import { SystemClock } from "./runtime.ts";
import { QUOTAS } from "./thread-pool.ts";

/** How long a client of the runtime waits for a name server. */
const PATIENCE_MS = 5_000;

/** Look-ups in progress, by name. Concurrent callers share one. */
const open = new Map<string, Promise<readonly string[]>>();

/**
 * The addresses of a name, as the system knows them now, in its order.
 *
 * A lookup occupies a thread of the pool that also serves the disk, so lookups have a quota.
 * (Bun's own resolver needs no thread, but remembers addresses, and pods return with others.)
 *
 * @throws the platform's error
 */
export function lookup(name: string): Promise<readonly string[]> {
  const asked = open.get(name);
  if (asked !== undefined) return asked;
  const found = QUOTAS.lookups.run(name, () => ask(name)).finally(() => open.delete(name));
  open.set(name, found);
  return found;
}

async function ask(name: string): Promise<readonly string[]> {
  const found = await dns.lookup(name, { all: true });
  return found.map(({ address }) => address);
}

/**
 * Resolves the host name of a URL before the runtime's HTTP client does it, which would use that thread pool without
 * regard for others. A proxy resolves names itself.
 *
 * @throws EAI_AGAIN when no name server answers; other failures are left to the client
 */
export async function whenNamesResolve({ hostname }: URL): Promise<void> {
  const host = hostname.replace(/^\[|\]$/g, "");
  const hasProxy = Object.keys(process.env).some((name) => /^(https?|all)_proxy$/i.test(name));
  if (hasProxy || isIP(host) !== 0) return;
  const answered = lookup(hostname).then(
    () => true,
    (cause) => {
      if (Reflect.get(Object(cause), "code") === "EAI_AGAIN") throw cause;
      return true;
    },
  );
  if (await waitFor(new SystemClock(), PATIENCE_MS, answered)) return;
  const message = `The DNS lookup of "${hostname}" timed out after ${PATIENCE_MS} ms`;
  throw Object.assign(new Error(message), { code: "EAI_AGAIN" });
}
