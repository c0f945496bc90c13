import { type ChildProcess, execFile, spawn } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/free-port.ts";

const START_MS_MAX = 120_000;

/** Starts a program with only these variables, and appends its output to a file. */
export function startLogged(
  program: string,
  args: readonly string[],
  logFile: string,
  env: Readonly<Record<string, string>> = {},
): ChildProcess {
  const log = openSync(logFile, "a");
  const child = spawn(program, args, {
    env: { PATH: process.env["PATH"], ...env },
    stdio: ["ignore", log, log],
  });
  closeSync(log);
  return child;
}

export function isRunning(child: ChildProcess | undefined): child is ChildProcess {
  return child !== undefined && child.exitCode === null && child.signalCode === null;
}

export async function kill(child: ChildProcess | undefined): Promise<void> {
  if (!isRunning(child)) return;
  child.kill("SIGKILL");
  await once(child, "exit");
}

export interface Outcome {
  readonly isOk: boolean;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a program to its end without blocking the event loop, on which the kubelet runs. */
export function run(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<Outcome> {
  return new Promise((resolve) => {
    const options = { env: { PATH: process.env["PATH"], ...env } };
    execFile(program, args, options, (error, stdout, stderr) =>
      resolve({ isOk: error === null, stdout, stderr }),
    );
  });
}

/** Real etcd, API server and StatefulSet controller on loopback. */
export class ControlPlane {
  readonly #dir: string;
  readonly #children: ChildProcess[] = [];
  readonly #token = randomUUID();
  #url = "";

  constructor(dir: string) {
    this.#dir = dir;
  }

  /** The configuration of an administrator. */
  get kubeconfig(): string {
    return join(this.#dir, "admin.json");
  }

  get #certificateFile(): string {
    return join(this.#dir, "apiserver.crt");
  }

  async start(): Promise<void> {
    const dir = this.#dir;
    const etcd = `http://127.0.0.1:${await freePort()}`;
    const peer = `http://127.0.0.1:${await freePort()}`;
    this.#start("etcd", [
      `--data-dir=${dir}/etcd`,
      ...[`--listen-client-urls=${etcd}`, `--advertise-client-urls=${etcd}`],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
      `--initial-cluster=default=${peer}`,
    ]);

    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    writeFileSync(`${dir}/accounts.key`, privateKey.export({ type: "sec1", format: "pem" }));
    const controllerToken = randomUUID();
    const controller = "system:serviceaccount:kube-system:statefulset-controller";
    writeFileSync(
      `${dir}/tokens.csv`,
      `${this.#token},admin,1\n${controllerToken},${controller},2\n`,
    );
    const port = await freePort();
    this.#url = `https://127.0.0.1:${port}`;
    this.#start("kube-apiserver", [
      ...[`--etcd-servers=${etcd}`, `--cert-dir=${dir}`, `--token-auth-file=${dir}/tokens.csv`],
      ...["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", `--secure-port=${port}`],
      "--service-account-issuer=https://kubernetes.default.svc",
      `--service-account-key-file=${dir}/accounts.key`,
      `--service-account-signing-key-file=${dir}/accounts.key`,
      "--service-cluster-ip-range=10.0.0.0/24",
      "--endpoint-reconciler-type=none",
      // Both cost CPU time, and only help with many clients.
      ...["--enable-priority-and-fairness=false", "--watch-cache=false"],
    ]);
    await eventually(
      "the readiness of the API server",
      () => this.#send("GET", "/readyz").catch(() => undefined),
      { deadlineMs: START_MS_MAX },
    );

    this.#writeConfig(this.kubeconfig, this.#token);
    this.#writeConfig(`${dir}/controller.json`, controllerToken);
    this.#start("kube-controller-manager", [
      `--kubeconfig=${dir}/controller.json`,
      "--controllers=statefulset,serviceaccount",
      ...["--leader-elect=false", "--secure-port=0"],
    ]);
  }

  /** Calls the API as the administrator. A PATCH is a JSON merge patch. @throws unless the status is 2xx */
  async call<T = unknown>(method: string, path: string, body?: unknown): Promise<T> {
    return JSON.parse(await this.#send(method, path, body)) as T;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map(kill));
  }

  #send(method: string, path: string, body?: unknown): Promise<string> {
    return new Promise((resolve, reject) => {
      const headers = {
        authorization: `Bearer ${this.#token}`,
        "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      };
      const options = { method, headers, ca: readFileSync(this.#certificateFile) };
      request(`${this.#url}${path}`, options, (response) => {
        const { statusCode = 0 } = response;
        text(response).then((content) => {
          if (statusCode < 300) resolve(content);
          else reject(new Error(`${method} ${path}: ${statusCode} ${content}`));
        }, reject);
      })
        .on("error", reject)
        .end(body === undefined ? undefined : JSON.stringify(body));
    });
  }

  #start(program: string, args: readonly string[]): void {
    const log = join(this.#dir, `${program}.log`);
    this.#children.push(startLogged(program, args, log, { GOGC: "400" }));
  }

  #writeConfig(file: string, token: string): void {
    const cluster = { server: this.#url, "certificate-authority": this.#certificateFile };
    const config = {
      apiVersion: "v1",
      kind: "Config",
      "current-context": "test",
      clusters: [{ name: "test", cluster }],
      users: [{ name: "test", user: { token } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
    };
    writeFileSync(file, JSON.stringify(config), { mode: 0o600 });
  }
}
