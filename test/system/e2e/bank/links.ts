import { once } from "node:events";
import { readdir, readFile, readlink } from "node:fs/promises";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import type { ClusterNode } from "../../../support/child-process/cluster-node.ts";

const ROUND_MS = 500;

interface Link {
  readonly target: string;
  readonly near: Socket;
  readonly far: Socket;
}

/**
 * Relays on the loopback interface, through which servers reach each other. A cut link holds its bytes and delivers them
 * when it is repaired, as TCP does. Unlike network namespaces, this needs no root, but it needs Linux's `/proc`.
 */
export class Links {
  readonly #servers: Server[] = [];
  readonly #links = new Set<Link>();
  #isCutting = false;

  /** @returns the address that the server at `target` must advertise */
  async add(target: string): Promise<string> {
    const server = createServer({ noDelay: true }, (near) => {
      const far = connect({ host: "127.0.0.1", port: Number(target.split(":")[1]), noDelay: true });
      const link = { target, near, far };
      this.#links.add(link);
      for (const [from, to] of [
        [near, far],
        [far, near],
      ] as const) {
        from.on("data", (bytes) => to.write(bytes));
        from.on("error", () => {});
        from.on("close", () => {
          this.#links.delete(link);
          to.resume().end();
        });
      }
      setHeld(link, this.#isCutting);
    });
    this.#servers.push(server);
    await once(server.listen(0, "127.0.0.1"), "listening");
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  /** Cuts a server off from its peers while `work` runs. Clients still reach it at its own address. */
  async whileIsolated(node: ClusterNode, work: () => Promise<void>): Promise<void> {
    this.#isCutting = true;
    const working = work().finally(() => {
      this.#isCutting = false;
    });
    await Promise.all([working, this.#keepCutting(node)]).finally(() => {
      for (const link of this.#links) setHeld(link, false);
    });
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const { near, far } of this.#links) for (const socket of [near, far]) socket.destroy();
  }

  /** Finding the origins of connections is expensive, so new ones wait for the next round. */
  async #keepCutting({ address, pid }: ClusterNode): Promise<void> {
    const judged = new Set<Link>();
    for (; this.#isCutting; await pause(ROUND_MS)) {
      const links = [...this.#links].filter((link) => !judged.has(link));
      if (links.length === 0) continue;
      for (const link of links) judged.add(link);
      const ports = await localPortsOf(pid);
      for (const link of links)
        setHeld(link, link.target === address || ports.includes(link.near.remotePort ?? 0));
    }
  }
}

function setHeld({ near, far }: Link, isHeld: boolean): void {
  for (const socket of [near, far]) socket[isHeld ? "pause" : "resume"]();
}

async function localPortsOf(pid: number): Promise<number[]> {
  const dir = `/proc/${pid}/fd`;
  const files = await Promise.all(
    (await readdir(dir)).map((fd) => readlink(`${dir}/${fd}`).catch(() => "closed")),
  );
  return (await readFile(`/proc/${pid}/net/tcp`, "utf8"))
    .split("\n")
    .map((line) => line.trim().split(/\s+/))
    .filter((columns) => files.includes(`socket:[${columns[9]}]`))
    .map(([, local = ""]) => Number.parseInt(local.slice(-4), 16));
}
