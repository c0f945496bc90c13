import { rmSync } from "node:fs";
import { join } from "node:path";
import { type ClusterOptions, ClusterProcesses } from "../../../support/child-process/cluster.ts";
import { BUILT } from "./install.ts";
import { Relays } from "./relay.ts";

/**
 * Runs `use` with a new cluster of one or three servers, and stops them afterwards. Their data and logs stay in
 * `cluster.dir` until the next run with that name.
 *
 * @param use gets the servers, and the value of `bootstrap.servers`
 */
export async function withServers<T>(
  name: string,
  options: Omit<ClusterOptions, "dir"> & { readonly size: number },
  use: (cluster: ClusterProcesses, bootstrap: string) => Promise<T>,
): Promise<T> {
  const dir = join(BUILT, "runs", `${name}-${options.size}`);
  rmSync(dir, { recursive: true, force: true });
  const cluster = await ClusterProcesses.start({ hasPings: false, ...options, dir });
  try {
    return await use(cluster, cluster.nodes.map(({ address }) => address).join(","));
  } finally {
    await cluster.close();
  }
}

/** As {@link withServers}, but each server advertises a relay to Kafka's clients. */
export async function withRelays(
  name: string,
  options: { readonly size: number; readonly flags?: readonly string[] },
  use: (cluster: ClusterProcesses, relays: Relays) => Promise<void>,
): Promise<void> {
  const relays = new Relays();
  const flagsOf = async (address: string) => ["--kafka-advertise", await relays.add(address)];
  try {
    await withServers(name, { ...options, flagsOf }, (cluster) => use(cluster, relays));
  } finally {
    relays.close();
  }
}
