import { execFileSync } from "node:child_process";
import { join } from "node:path";

export interface Certificate {
  readonly key: string;
  readonly cert: string;
}

/** Keys and certificates for one test run. */
export interface Certificates {
  readonly ca: string;
  readonly server: Certificate;
  /** For the same name as `server`, from the same CA. */
  readonly secondServer: Certificate;
  readonly client: Certificate;
  /** From a CA that nobody trusts. */
  readonly stranger: Certificate;
}

let made: Certificates | undefined;

/**
 * Makes the certificates once for each process. A child process does the work, because the library is asynchronous, and
 * test files that share a process cannot use top-level `await`.
 */
export function makeCertificates(): Certificates {
  const script = join(import.meta.dirname, "print-certificates.ts");
  made ??= JSON.parse(
    execFileSync(process.execPath, [script], { encoding: "utf8" }),
  ) as Certificates;
  return made;
}
