/** Remembers at which revision each step last passed, so that a long run can be resumed. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, lstatSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

interface Entry {
  /** The revision at which the step last passed. */
  readonly passedAt?: string;
  /** The revision at which it has failed since then. */
  readonly failedAt?: string;
}

/** Returns the commit, followed by a hash of the uncommitted changes if there are any. It is undefined without git. */
export function findRevision(cwd = "."): string | undefined {
  const git = (...args: string[]) =>
    execFileSync("git", args, { cwd, encoding: "utf8", stdio: "pipe", maxBuffer: 2 ** 30 });
  try {
    // A source archive may have been unpacked inside another repository.
    if (git("rev-parse", "--show-prefix").trim() !== "") return undefined;
    const commit = git("rev-parse", "--short=8", "HEAD").trim();
    const changes = git("diff", "--binary", "HEAD");
    const added = git("ls-files", "-z", "--others", "--exclude-standard").split("\0").slice(0, -1);
    if (changes === "" && added.length === 0) return commit;
    const hash = createHash("sha256").update(changes).update(added.join());
    for (const path of added.map((name) => join(cwd, name))) {
      if (lstatSync(path).isFile()) hash.update(readFileSync(path));
    }
    return `${commit}+${hash.digest("hex").slice(0, 8)}`;
  } catch {
    return undefined;
  }
}

export class History {
  readonly #file: string;
  readonly #revision: string | undefined;
  readonly #findCurrent: () => string | undefined;

  /**
   * @param revision what is being tested; if it is unknown, nothing is recorded and no step counts as passed
   * @param findCurrent returns the revision of the files, which may be edited during a run
   */
  constructor(file: string, revision: string | undefined, findCurrent = () => revision) {
    this.#file = file;
    this.#revision = revision;
    this.#findCurrent = findCurrent;
  }

  /** Whether the latest run of the step passed, and tested this revision. */
  hasPassed(step: string): boolean {
    const { passedAt, failedAt } = this.#read()[step] ?? {};
    return passedAt !== undefined && passedAt === this.#revision && failedAt === undefined;
  }

  describe(step: string): string {
    const { passedAt, failedAt } = this.#read()[step] ?? {};
    const passed = passedAt === undefined ? "never passed" : `last passed at ${passedAt}`;
    return failedAt === undefined ? passed : `failed at ${failedAt}, ${passed}`;
  }

  record(step: string, hasPassed: boolean): void {
    if (this.#revision === undefined) return;
    const isUnchanged = this.#findCurrent() === this.#revision;
    const revision = isUnchanged ? this.#revision : `${this.#revision} with changes during the run`;
    const entries = this.#read();
    entries[step] = hasPassed ? { passedAt: revision } : { ...entries[step], failedAt: revision };
    mkdirSync(dirname(this.#file), { recursive: true });
    // An interrupted run must not leave half a file.
    const draft = `${this.#file}.${process.pid}.tmp`;
    writeFileSync(draft, `${JSON.stringify(entries, undefined, 2)}\n`);
    renameSync(draft, this.#file);
  }

  #read(): Record<string, Entry> {
    return existsSync(this.#file) ? JSON.parse(readFileSync(this.#file, "utf8")) : {};
  }
}
