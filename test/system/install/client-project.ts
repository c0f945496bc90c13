import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

const FIXTURE = "test/system/install/bundlers";

/** A copy of the project in `bundlers/`, which has the client as an installation from git leaves it. */
export class ClientProject {
  readonly dir: string;
  readonly env = { ...process.env, NEXT_TELEMETRY_DISABLED: "1" };

  /** @param name of its directory in `dist/`, which keeps its packages between runs */
  constructor(name: string) {
    this.dir = resolve("dist", name);
  }

  /** @returns the standard output */
  async run(program: string, ...args: string[]): Promise<string> {
    const options = { cwd: this.dir, env: this.env, timeout: 600_000 };
    const { stdout } = await promisify(execFile)(program, args, options).catch((error) => {
      throw new Error(`${error.message}${error.stdout}`);
    });
    return stdout;
  }

  async install({ withBundlers }: { readonly withBundlers: boolean }): Promise<void> {
    const installed = join(this.dir, "node_modules/proglog");
    for (const path of ["next", "vite", installed]) {
      rmSync(resolve(this.dir, path), { recursive: true, force: true });
    }
    cpSync(FIXTURE, this.dir, { recursive: true });
    if (withBundlers) await this.#installBundlers();
    // Without src/ and the dependencies of the server: the client must need neither.
    mkdirSync(installed, { recursive: true });
    for (const path of ["package.json", "npm"]) {
      cpSync(path, join(installed, path), { recursive: true });
    }
  }

  async #installBundlers(): Promise<void> {
    const lock = readFileSync(join(FIXTURE, "package-lock.json"), "utf8");
    const marker = join(this.dir, "node_modules/.installed-lock.json");
    if (existsSync(marker) && readFileSync(marker, "utf8") === lock) return;
    await this.run("npm", "ci", "--ignore-scripts");
    writeFileSync(marker, lock);
  }
}
