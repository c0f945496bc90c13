import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import type { ClusterNetwork } from "../../../support/child-process/cluster-network.ts";
import { eventually, succeeds } from "../../../support/eventually.ts";

const COMMAND_MS_MAX = 180_000;
const PATH = "/usr/local/bin:/usr/sbin:/usr/bin";
const NAMESPACES = ["--mount", "--pid", "--cgroup", "--uts", "--ipc"];

const FILES = {
  "/etc/passwd": "root:x:0:0::/root:/bin/bash\n",
  "/etc/group": "root:x:0:\n",
  "/etc/login.defs": "",
  "/etc/machine-id": "",
  // There is no journald.
  "/etc/systemd/system/service.d/log.conf": "[Service]\nStandardOutput=append:/var/log/%N.log\n",
  "/root/.profile": "",
};

/** A container with its own systemd, users, root directory and network address. It needs root on Linux. */
export class Machine {
  readonly name: string;
  readonly address: string;
  readonly #root: string;
  readonly #network: ClusterNetwork;
  readonly #cgroup: string;
  #running: { readonly pid: number; readonly exited: Promise<unknown> } | undefined;

  constructor(name: string, dir: string, network: ClusterNetwork) {
    this.name = name;
    this.address = network.add(name);
    this.#root = join(dir, name);
    this.#network = network;
    this.#cgroup = join(ownCgroup(), `proglog-${process.pid}-${name}`);
    for (const [path, text] of Object.entries(FILES)) this.write(path, text);
    for (const path of ["/etc/ssl/openssl.cnf", "/etc/alternatives/awk"]) {
      if (existsSync(path)) cpSync(path, this.pathOf(path));
    }
  }

  /** The path on the host of a file on this machine's root disk. */
  pathOf(path: string): string {
    return join(this.#root, path.replace(/^\/usr\/local\//, "/local/"));
  }

  read(path: string): string {
    return existsSync(this.pathOf(path)) ? readFileSync(this.pathOf(path), "utf8") : "";
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(this.pathOf(path)), { recursive: true });
    writeFileSync(this.pathOf(path), text);
  }

  /** Starts systemd and the enabled services. @param dataDisk a directory to mount as proglog's data directory */
  async boot(dataDisk?: string): Promise<void> {
    mkdirSync(this.#cgroup);
    const command = [
      ...["setpriv", "--pdeathsig", "KILL"],
      ...["nsenter", `--net=${this.#network.namespaceFileOf(this.name)}`],
      ...["unshare", ...NAMESPACES, "--kill-child"],
      ...["sh", join(import.meta.dirname, "boot.sh"), this.#root],
      ...(dataDisk === undefined ? [] : [dataDisk]),
    ];
    const child = spawn(
      "sh",
      ["-ec", 'echo $$ > "$CGROUP/cgroup.procs"; exec "$@"', "sh", ...command],
      {
        stdio: ["ignore", "ignore", "pipe"],
        env: { PATH, CGROUP: this.#cgroup },
      },
    );
    let errors = "";
    child.stderr.on("data", (chunk) => {
      errors += chunk;
    });
    const exited = once(child, "exit");
    // Only systemd creates this cgroup, so no command can run before the root directory has changed.
    const members = join(this.#cgroup, "init.scope/cgroup.procs");
    const pid = await eventually(`systemd on ${this.name}`, () => {
      assert.equal(child.exitCode, null, errors);
      const pids = existsSync(members) ? readFileSync(members, "utf8").split("\n") : [];
      return pids.find(isInit);
    });
    this.#running = { pid: Number(pid), exited };
    await eventually(
      `${this.name} to boot`,
      succeeds(() => this.run("systemctl is-active basic.target multi-user.target")),
    );
  }

  /** Starts a script as root, in `/root`, with the variables of `/root/.profile`. The result has its process as `child`. */
  start(script: string, timeoutMs = 0) {
    const { pid } = this.#running ?? assert.fail(`${this.name} is not running`);
    const shell = ["bash", "-e", "-o", "pipefail", "-c", `cd; . ./.profile\n${script}`];
    return promisify(execFile)("nsenter", [`--target=${pid}`, "--net", ...NAMESPACES, ...shell], {
      env: { PATH, HOME: "/root" },
      timeout: timeoutMs,
    });
  }

  /** Runs a script, and returns its standard output. @throws if one of its commands fails */
  async run(script: string): Promise<string> {
    const running = this.start(script, COMMAND_MS_MAX);
    running.child.stdin?.end();
    return (await running).stdout;
  }

  /** Kills all processes of the machine at once. */
  async powerOff(): Promise<void> {
    if (this.#running !== undefined) process.kill(this.#running.pid, "SIGKILL");
    await this.#running?.exited;
    this.#running = undefined;
    if (existsSync(this.#cgroup)) execFileSync("find", [this.#cgroup, "-type", "d", "-delete"]);
  }
}

/** Whether the process is the first one of a PID namespace. */
function isInit(pid: string): boolean {
  try {
    return /^NSpid:.*\t1$/m.test(readFileSync(`/proc/${pid}/status`, "utf8"));
  } catch {
    return false; // It has exited.
  }
}

function ownCgroup(): string {
  const mount = /^\S+ (\S+) cgroup2 /m.exec(readFileSync("/proc/mounts", "utf8"))?.[1];
  const path = /^0::(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1];
  assert.ok(
    mount !== undefined && path !== undefined,
    "systemd needs a mounted cgroup2 file system",
  );
  return join(mount, path);
}
