// @tiers ci
// @runtimes node
// @needs openssl

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { CliProcess, runProcess } from "../support/child-process/cli.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: a CA that only Node.js supports crashes neither a server that connects to another, nor a command.

test("servers and commands connect to a server whose CA has a Brainpool key", async (t) => {
  const dir = makeDirectory();
  const servers: CliProcess[] = [];
  t.after(async () => {
    for (const { child } of servers) child.kill("SIGKILL");
    await Promise.all(servers.map(({ ended }) => ended));
    removeDirectory(dir);
  });
  const issue = (name: string, curve: string, rest = "") => {
    const words = `req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:${curve} -subj /CN=${name} -keyout ${name}.key -out ${name}.pem ${rest}`;
    execFileSync("openssl", words.trim().split(" "), { cwd: dir, stdio: "pipe" });
  };
  issue("ca", "brainpoolP256r1");
  const extensions = "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1";
  issue("own", "P-256", `-CA ca.pem -CAkey ca.key ${extensions}`);
  const [ca, cert, key] = [join(dir, "ca.pem"), join(dir, "own.pem"), join(dir, "own.key")];
  writeFileSync(join(dir, "secret"), "secret".repeat(10));

  const serve = async (name: string, ...flags: string[]) => {
    const server = new CliProcess([
      ...["serve", "--listen", "127.0.0.1:0", "--sync", "none", "--data-dir", join(dir, name)],
      ...["--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca],
      ...["--cluster-secret-file", join(dir, "secret"), ...flags],
    ]);
    servers.push(server);
    const address = () => /listening on (\S+)\n/.exec(server.stderr)?.[1];
    await server.until(() => address() !== undefined);
    return address() ?? "";
  };
  const second = await serve("b", "--join", await serve("a"));
  const tls = ["--tls-ca", ca, "--client-cert", cert, "--client-key", key];
  const { stdout, stderr } = await runProcess(["doctor", second, ...tls]);
  assert.match(`${stdout}${stderr}`, /^ok +certificates/m);
});
