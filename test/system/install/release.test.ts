// @tiers ci
// @runtimes node
// @needs dpkg curl
// @schedule own-process

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import {
  createReadStream,
  existsSync,
  mkdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { basename, join } from "node:path";
import { type TestContext, test } from "node:test";
import { unzipSync } from "fflate";
import { extract } from "tar";
import { homebrewFormula, writeArchive } from "../../../scripts/release/archives.ts";
import { protoFiles } from "../../../src/cli/commands/proto.ts";
import { expectedFiles, filesIn } from "./archive-files.ts";
import { outside, tailFirstRecord } from "./first-record.ts";
import { textsIn } from "./packed.ts";
import { checksums, RELEASE } from "./release-directory.ts";

/** Serves the release directory on loopback, as a host of downloads would. @returns its URL */
async function serveRelease(t: TestContext, replaced: ReadonlyMap<string, string> = new Map()) {
  const server = createServer((request, response) => {
    const name = basename(request.url ?? "");
    const text = replaced.get(name);
    if (text !== undefined) response.end(text);
    else if (existsSync(join(RELEASE, name))) createReadStream(join(RELEASE, name)).pipe(response);
    else response.writeHead(404).end();
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function install(...args: readonly string[]) {
  const child = spawn("sh", [join(RELEASE, "install.sh"), ...args]);
  let said = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk: Buffer) => {
      said += chunk.toString();
    });
  }
  const [code] = await once(child, "close");
  return { code, said };
}

test("install.sh installs the archive for this machine", async (t) => {
  const dir = outside(t);
  const { code, said } = await install("--from", await serveRelease(t), "--to", join(dir, "bin"));
  assert.equal(code, 0, said);
  await tailFirstRecord({ command: ["bin/proglog"], cwd: dir });
});

test("an archive has the files that `proglog proto` writes", async (t) => {
  const cwd = outside(t);
  const archive = [...checksums().keys()].find((name) => name.endsWith("-gnu.tar.gz")) ?? "";
  const filter = (path: string) => path.includes("/api/");
  await extract({ file: join(RELEASE, archive), cwd, strip: 1, filter });
  assert.deepEqual(textsIn(join(cwd, "api")), await protoFiles());
});

test("an archive has exactly the documented files", async () => {
  const archive = [...checksums().keys()].find((name) => name.endsWith("-gnu.tar.gz")) ?? "";
  assert.deepEqual(await filesIn(join(RELEASE, archive)), await expectedFiles(archive));
});

// The release for tests is not compressed.
test("archives are compressed, and install.sh unpacks them", async (t) => {
  const dir = outside(t);
  const archive = [...checksums().keys()].find((name) => name.endsWith("-gnu.tar.gz")) ?? "";
  const unpacked = join(dir, archive.replace(".tar.gz", ""));
  mkdirSync(unpacked);
  const program = `#!/bin/sh\necho "a small $1"\nexit\n${"#".repeat(1_000_000)}\n`;
  writeFileSync(join(unpacked, "proglog"), program, { mode: 0o755 });
  for (const ending of [".tar.gz", ".zip"]) {
    await writeArchive(unpacked, unpacked + ending, { time: new Date("2026-01-01T00:00:00Z") });
    assert.ok(statSync(unpacked + ending).size < 10_000, ending);
  }
  const sum = createHash("sha256")
    .update(readFileSync(join(dir, archive)))
    .digest("hex");
  writeFileSync(join(dir, "SHA256SUMS"), `${sum}  ${archive}\n`);
  const { code, said } = await install("--from", dir, "--to", join(dir, "bin"));
  assert.equal(code, 0, said);
  assert.match(said, /^a small version$/m);
  const files = unzipSync(readFileSync(`${unpacked}.zip`));
  assert.deepEqual(Object.keys(files), [`${basename(unpacked)}/proglog`]);
  assert.equal(Buffer.from(Object.values(files)[0] ?? []).toString(), program);
});

test("install.sh installs nothing when something is wrong, and says what", async (t) => {
  const dir = outside(t);
  const archive = [...checksums().keys()].find((name) => name.endsWith("-gnu.tar.gz")) ?? "";
  const changed = await serveRelease(t, new Map([[archive, "another program"]]));
  const empty = await serveRelease(t, new Map([["SHA256SUMS", ""]]));
  const cases = [
    [
      ["--from", changed],
      /The checksum of proglog-\S+ does not match SHA256SUMS\. Nothing was installed/,
    ],
    [["--from", empty], /The release has no archive for \w+-unknown-linux-/],
    [
      ["--from", `${empty}/`, "--form", "x"],
      /Unknown flag --form: expected --from URL or --to DIR/,
    ],
    [["--from", join(dir, "nothing")], /Cannot fetch .*nothing\/SHA256SUMS/],
    [[], /Missing --from: specify the URL or directory that contains the release files/],
  ] as const;
  for (const [args, message] of cases) {
    const { code, said } = await install("--to", join(dir, "bin"), ...args);
    assert.equal(code, 1);
    assert.match(said, message);
    assert.equal(existsSync(join(dir, "bin")), false);
  }
});

test("the Debian package installs and removes with dpkg", async (t) => {
  const root = outside(t);
  for (const dir of ["info", "updates"])
    mkdirSync(join(root, "var/lib/dpkg", dir), { recursive: true });
  writeFileSync(join(root, "var/lib/dpkg/status"), "");
  const name = [...checksums().keys()].find((file) => file.endsWith(".deb")) ?? "";
  // The package's scripts run here: they must not stop a server of this machine.
  const programs = outside(t);
  writeFileSync(join(programs, "systemctl"), "#!/bin/sh\n", { mode: 0o755 });
  const env = { ...process.env, PATH: `${programs}:${process.env["PATH"]}` };
  // The root directory has no other package, no user and no shell.
  const dpkg = (...args: readonly string[]) => {
    const forced = ["--force-depends", "--force-not-root", "--force-script-chrootless"];
    execFileSync("dpkg", [`--root=${root}`, ...forced, ...args], { stdio: "ignore", env });
  };
  dpkg("--install", join(RELEASE, name));
  const unit = readFileSync(join(root, "usr/lib/systemd/system/proglog.service"), "utf8");
  const [, program = ""] =
    /^ExecStart=(\S+) serve --config \/etc\/proglog\/proglog.toml /m.exec(unit) ?? [];
  assert.ok(statSync(join(root, "etc/proglog/proglog.toml")).isFile());
  assert.deepEqual(textsIn(join(root, "usr/share/proglog/api")), await protoFiles());
  await tailFirstRecord({ command: [join(root, program)], cwd: root });
  dpkg("--purge", "proglog");
  assert.equal(existsSync(join(root, program)), false);
  assert.equal(existsSync(join(root, "etc/proglog")), false);
});

test("the release names its changes, its parts and the checksum of each file", () => {
  const sums = checksums();
  for (const [name, sum] of sums) {
    const found = createHash("sha256").update(readFileSync(join(RELEASE, name)));
    assert.equal(found.digest("hex"), sum, name);
  }
  assert.match(
    readFileSync(join(RELEASE, "CHANGES.md"), "utf8"),
    /^## \d+\.\d+\.\d+\b.*\n(?:(?!## ).*\n)+$/,
  );
  const sbom = [...sums.keys()].find((name) => name.endsWith(".spdx.json")) ?? "";
  const { packages } = JSON.parse(readFileSync(join(RELEASE, sbom), "utf8"));
  const names = packages.map((part: { name: string }) => part.name);
  for (const part of [
    "proglog",
    "pino",
    "long",
    "@bufbuild/protobuf",
    "bun",
    "go",
    "go.etcd.io/raft/v3",
  ])
    assert.ok(names.includes(part), part);
  assert.ok(!names.includes("typescript"));
});

test("the Homebrew formula has the archives of a release with their checksums", () => {
  const { version } = JSON.parse(readFileSync("package.json", "utf8"));
  const archive = `proglog-${version}-aarch64-apple-darwin.tar.gz`;
  const formula = homebrewFormula("https://example.com/v1", new Map([[archive, "ab12"]]));
  assert.ok(
    formula.includes(`  on_macos do
    on_arm do
      url "https://example.com/v1/${archive}"
      sha256 "ab12"
    end
  end

  on_linux do
  end
`),
  );
  // launchd drops what a service writes, unless there is a file for it.
  assert.match(formula, /^ {4}error_log_path var\/"log\/proglog.log"$/m);
});
