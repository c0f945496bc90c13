/** Follows docs/start/production.md. The commands are the page's own blocks, with its placeholders filled in. */
import assert from "node:assert/strict";
import { eventually, succeeds } from "../../../support/eventually.ts";
import { recipe } from "../../../support/recipe.ts";
import type { Machine } from "./machine.ts";
import type { Site } from "./site.ts";

export const block = (name: string) => recipe("start/production", name);

export const logOf = (server: Machine) => server.read("/var/log/proglog.log");

function copy(from: Machine, to: Machine, ...names: readonly string[]): void {
  for (const name of names) to.write(`/root/${name}`, from.read(`/root/${name}`));
}

export async function issueCertificates({ workstation, servers }: Site): Promise<void> {
  await workstation.run(block("certificates"));
  for (const server of servers)
    copy(workstation, server, "ca.pem", `${server.name}.pem`, `${server.name}.key`);
}

function configuration({ bucket }: Site): string {
  return block("configure")
    .replace("https://s3.example.com", bucket.AWS_ENDPOINT_URL_S3)
    .replace("YOUR-KEY-ID", bucket.AWS_ACCESS_KEY_ID)
    .replace("YOUR-SECRET-KEY", bucket.AWS_SECRET_ACCESS_KEY);
}

/** Steps 1 to 3. */
export async function install(site: Site): Promise<void> {
  await site.workstation.run(block("ca"));
  await issueCertificates(site);
  for (const server of site.servers) {
    server.write("/root/.profile", block("name").replace("db1.example.com", server.name));
    await server.run(block("install") + block("install-certificate") + configuration(site));
  }
  // One server's files were saved on Windows. systemd ignores the line with the byte-order mark, so it is a comment.
  const [, , last] = site.servers;
  for (const path of ["/etc/proglog/proglog.toml", "/etc/proglog/proglog.env"]) {
    last.write(path, `\uFEFF${last.read(path).replaceAll("\n", "\r\n")}`);
  }
}

/** Steps 4 and 5. */
export async function start({ workstation, servers, bucket }: Site): Promise<void> {
  for (const server of servers)
    assert.doesNotMatch(await server.run(`exec 2>&1\n${block("start")}`), /Warning/);
  await eventually("the servers", () =>
    servers.every((server) => logOf(server).includes("The server is ready")),
  );
  await servers[0].run(block("admin-token"));
  copy(servers[0], workstation, "ops.token");
  const variables = Object.entries(bucket).map(([name, value]) => `export ${name}=${value}\n`);
  workstation.write("/root/.profile", block("connect") + variables.join(""));
  assert.match(await workstation.run(block("application")), /^first order$/m);
}

/** Step 6. */
export async function startPrometheus({ workstation }: Site): Promise<void> {
  await workstation.run(block("monitor-token"));
  workstation.write("/root/prometheus.yml", block("prometheus"));
  await workstation.run(
    "prometheus --config.file prometheus.yml --storage.tsdb.path metrics > prometheus.log 2>&1 &",
  );
}

/** Step 7. */
export async function check(site: Site): Promise<void> {
  await checkHealth(site);
  const { workstation } = site;
  await eventually(
    "the first order in the archive",
    succeeds(async () => assert.match(await workstation.run(block("restore")), /^first order$/m)),
  );
}

export async function checkHealth({ workstation }: Site): Promise<void> {
  await eventually(
    "a healthy cluster",
    succeeds(async () => assert.match(await workstation.run(block("check")), /can lose +1 server/)),
  );
}
