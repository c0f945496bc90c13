import type { ChildProcess } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { freePort } from "../../../support/free-port.ts";
import { type ControlPlane, isRunning, kill, run, startLogged } from "./control-plane.ts";

export const PODS = "/api/v1/namespaces/default/pods";
const SYNC_MS = 700;
const PROBE_MS_MAX = 5_000;

interface Probe {
  readonly httpGet: { readonly path: string };
}

interface Container {
  readonly name: string;
  readonly args: readonly string[];
  readonly env?: readonly { readonly name: string; readonly value?: string }[];
  readonly startupProbe?: Probe;
  readonly readinessProbe?: Probe;
}

interface Pod {
  readonly metadata: {
    readonly name: string;
    readonly uid: string;
    readonly deletionTimestamp?: string;
  };
  readonly spec: {
    readonly nodeName?: string;
    readonly restartPolicy: string;
    readonly containers: readonly [Container, ...Container[]];
  };
  readonly status: { readonly phase: string };
}

/** The container of a server's pod. */
interface Server {
  child?: ChildProcess;
  hasStarted: boolean;
  isStopping: boolean;
  /** The state that the API server has. */
  reported?: string;
}

/**
 * Stands in for the scheduler and the kubelet: runs the containers of pods as processes, probes them, and reports their
 * status. The host names and ports of pods become ports of 127.0.0.1, and their volumes directories.
 */
export class Kubelet {
  /** Names of the servers' pods that Kubernetes has deleted, in order. */
  readonly deleted: string[] = [];
  /** Pods whose server crashes and stays down while they are in this set. */
  readonly broken = new Set<string>();
  /** Pods whose next server finds an empty volume. */
  readonly losingVolume = new Set<string>();
  /** Pods that are reported as ready. */
  readonly ready = new Set<string>();
  /** What the containers of the last hook wrote to stderr. */
  hookErrors = "";
  readonly #plane: ControlPlane;
  readonly #dir: string;
  readonly #program: string;
  /** By the pod's uid. */
  readonly #servers = new Map<string, Server>();
  /** By `POD:PORT`. */
  readonly #addresses = new Map<string, string>();
  #isStopped = false;
  #loop: Promise<void> | undefined;

  constructor(plane: ControlPlane, dir: string, program: string) {
    this.#plane = plane;
    this.#dir = dir;
    this.#program = program;
  }

  async start(podNames: readonly string[]): Promise<void> {
    for (const key of podNames.flatMap((name) => [`${name}:8400`, `${name}:8401`])) {
      this.#addresses.set(key, `127.0.0.1:${await freePort()}`);
    }
    this.#loop = this.#run();
  }

  addressOf(podName: string, port: 8400 | 8401 = 8400): string {
    const address = this.#addresses.get(`${podName}:${port}`);
    if (address === undefined) throw new Error(`There is no pod ${podName}`);
    return address;
  }

  /** Whether the pod's server responds with 200 at this path of its port for probes. */
  async probe(podName: string, path: string): Promise<boolean> {
    try {
      const signal = AbortSignal.timeout(PROBE_MS_MAX);
      const response = await fetch(`http://${this.addressOf(podName, 8401)}${path}`, { signal });
      await response.text();
      return response.ok;
    } catch {
      return false;
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
    await Promise.all([...this.#servers.values()].map(({ child }) => kill(child)));
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      // As in Kubernetes, the next pass repeats what has failed, such as the update of a pod that has just changed.
      await this.#syncAll().catch((error) => console.error(`kubelet: ${error}`));
      await pause(SYNC_MS);
    }
  }

  async #syncAll(): Promise<void> {
    const { items } = await this.#plane.call<{ items: readonly Pod[] }>("GET", PODS);
    for (const pod of items) {
      const { metadata, spec } = pod;
      if (spec.restartPolicy === "Never") await this.#runHook(pod);
      else if (spec.nodeName === undefined) {
        // Only a pod on a node is deleted gracefully.
        const binding = { metadata: { name: metadata.name }, target: { name: "node" } };
        await this.#plane.call("POST", `${PODS}/${metadata.name}/binding`, binding);
      } else await this.#syncServer(pod);
    }
  }

  async #runHook({ metadata: { name }, spec, status }: Pod): Promise<void> {
    if (status.phase !== "Pending") return;
    const outcomes = await Promise.all(
      spec.containers.map(({ args }) =>
        run(
          this.#program,
          args.map((argument) => this.#localize(argument, name)),
        ),
      ),
    );
    this.hookErrors = outcomes.map(({ stderr }) => stderr).join("");
    const phase = outcomes.every(({ isOk }) => isOk) ? "Succeeded" : "Failed";
    await this.#plane.call("PATCH", `${PODS}/${name}/status`, { status: { phase } });
  }

  async #syncServer({ metadata, spec }: Pod): Promise<void> {
    const { name, uid, deletionTimestamp } = metadata;
    const [container] = spec.containers;
    const server = this.#servers.get(uid) ?? { hasStarted: false, isStopping: false };
    this.#servers.set(uid, server);
    if (deletionTimestamp !== undefined) return await this.#terminate(name, server);
    if (this.broken.has(name)) await kill(server.child);
    else if (!isRunning(server.child)) {
      server.child = this.#startContainer(name, container);
      server.hasStarted = false;
    }
    const passes = async (probe: Probe | undefined) =>
      probe === undefined || (await this.probe(name, probe.httpGet.path));
    server.hasStarted ||= await passes(container.startupProbe);
    const isReady = server.hasStarted && (await passes(container.readinessProbe));
    await this.#report(name, container, server, isReady);
  }

  async #terminate(name: string, server: Server): Promise<void> {
    if (!server.isStopping) {
      server.isStopping = true;
      this.deleted.push(name);
      this.ready.delete(name);
      server.child?.kill("SIGTERM");
    }
    if (isRunning(server.child)) return;
    await this.#plane.call("DELETE", `${PODS}/${name}?gracePeriodSeconds=0`);
  }

  async #report(name: string, container: Container, server: Server, isReady: boolean) {
    const isUp = isRunning(server.child);
    if (server.reported === `${isUp} ${isReady}`) return;
    const lastTransitionTime = new Date().toISOString();
    const state = isUp ? { running: {} } : { waiting: { reason: "CrashLoopBackOff" } };
    const status = {
      phase: "Running",
      conditions: [{ type: "Ready", status: isReady ? "True" : "False", lastTransitionTime }],
      containerStatuses: [{ name: container.name, ready: isReady, state }],
    };
    await this.#plane.call("PATCH", `${PODS}/${name}/status`, { status });
    server.reported = `${isUp} ${isReady}`;
    if (isReady) this.ready.add(name);
    else this.ready.delete(name);
  }

  #startContainer(name: string, { args, env = [] }: Container): ChildProcess {
    const volume = join(this.#dir, name);
    if (this.losingVolume.delete(name)) rmSync(volume, { recursive: true, force: true });
    const variables = env.map((one) => [one.name, this.#localize(one.value ?? "", name)]);
    return startLogged(
      this.#program,
      args.map((argument) => this.#localize(argument, name)),
      `${volume}.log`,
      Object.fromEntries(variables),
    );
  }

  #localize(text: string, podName: string): string {
    return text
      .replaceAll("$(POD_NAME)", podName)
      .replace("/var/lib/proglog", join(this.#dir, podName))
      .replace(/0\.0\.0\.0:(840[01])/, (_, port) => this.addressOf(podName, port))
      .replace(/([\w-]+)\.[\w.-]+\.svc\.cluster\.local:(840[01])/g, (_, pod, port) =>
        this.addressOf(pod, port),
      );
  }
}
