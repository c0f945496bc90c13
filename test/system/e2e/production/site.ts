import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, linkSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { SmallDisk } from "../../../support/child-process/cluster-disk.ts";
import { ClusterNetwork } from "../../../support/child-process/cluster-network.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
} from "../../../support/child-process/server.ts";
import { Garage } from "../../../support/garage.ts";
import { Machine } from "./machine.ts";

const DISK_MIB = 2_048;

export const IS_ON_DENO = EXECUTABLE.endsWith("proglog-on-deno");

/** What the production page expects its reader to have: three machines with data disks, a workstation and a bucket. */
export class Site {
  readonly #dir = makeDirectory("production");
  readonly #network = ClusterNetwork.make();
  readonly workstation = this.#machine("workstation");
  readonly servers = [this.#machine("db1"), this.#machine("db2"), this.#machine("db3")] as const;
  readonly disks = new Map<Machine, SmallDisk>();
  #garage: Garage | undefined;

  async open(): Promise<void> {
    this.#garage = await Garage.start(this.#network.bridgeAddress);
    const { workstation, servers } = this;
    const hosts = servers.map(({ address, name }) => `${address} ${name}\n`).join("");
    for (const machine of [workstation, ...servers]) machine.write("/etc/hosts", hosts);
    const prometheus = execFileSync("sh", ["-c", "command -v prometheus"], {
      encoding: "utf8",
    }).trim();
    cpSync(realpathSync(prometheus), workstation.pathOf("/usr/local/bin/prometheus"));
    const executable = workstation.pathOf("/usr/local/bin/proglog");
    cpSync(EXECUTABLE, executable);
    cpSync("deploy/prometheus/alerts.yml", workstation.pathOf("/root/alerts.yml"));
    if (IS_ON_DENO) [workstation, ...servers].forEach(installDeno);
    await workstation.boot();
    for (const server of servers) {
      linkSync(executable, server.pathOf("/root/proglog"));
      cpSync("deploy/systemd/proglog.service", server.pathOf("/root/examples/proglog.service"));
      await this.bootWithNewDisk(server);
    }
  }

  /** The variables that give access to the bucket. */
  get bucket(): Garage["variables"] {
    return this.#garage?.variables ?? assert.fail("The site is not open");
  }

  /** Cuts the power, and replaces the data disk with an empty one. */
  async bootWithNewDisk(server: Machine): Promise<void> {
    await server.powerOff();
    this.disks.get(server)?.close();
    const disk = SmallDisk.make(join(this.#dir, `${server.name}-disk`), DISK_MIB);
    this.disks.set(server, disk);
    await server.boot(disk.dir);
  }

  async close(): Promise<void> {
    for (const machine of [this.workstation, ...this.servers]) await machine.powerOff();
    for (const disk of this.disks.values()) disk.close();
    await this.#garage?.stop();
    this.#network.close();
    removeDirectory(this.#dir);
  }

  #machine(name: string): Machine {
    return new Machine(`${name}.example.com`, this.#dir, this.#network);
  }
}

/** Installed in `/usr/local/bin`, the script `proglog-on-deno` takes the root directory for the checkout. */
function installDeno(machine: Machine): void {
  for (const path of ["node_modules/.bin/deno", "dist/npm"])
    cpSync(path, machine.pathOf(path), { recursive: true, dereference: true });
}
