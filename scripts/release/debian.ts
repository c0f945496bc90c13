/** Makes Debian packages without Debian's tools, so that a release can be made on any machine. */
import {
  chmodSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { create } from "tar";

const UNITS = ["proglog.service", "proglog-relay.service"];

const CONTROL_FILES: Readonly<Record<string, string>> = {
  conffiles: "/etc/proglog/proglog.toml\n",
  // It starts and restarts nothing: a server may need its configuration first, and the servers of a
  // cluster are restarted one at a time.
  postinst: `#!/bin/sh
set -e
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
`,
  prerm: `#!/bin/sh
set -e
if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
  for unit in ${UNITS.join(" ")}; do systemctl disable --now "$unit"; done
fi
`,
  // A package that is not configured is removed without its prerm.
  postrm: `#!/bin/sh
set -e
if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
  for unit in ${UNITS.join(" ")}; do
    if systemctl is-active --quiet "$unit"; then systemctl stop "$unit"; fi
  done
  systemctl daemon-reload
fi
`,
};

/** Where the files of a release archive go. */
const PLACES: Readonly<Record<string, string>> = {
  proglog: "usr/bin/proglog",
  ...Object.fromEntries(
    UNITS.map((unit) => [`examples/${unit}`, `usr/lib/systemd/system/${unit}`]),
  ),
  "examples/proglog.toml": "etc/proglog/proglog.toml",
  "completions/proglog.bash": "usr/share/bash-completion/completions/proglog",
  "completions/proglog.zsh": "usr/share/zsh/vendor-completions/_proglog",
  "completions/proglog.fish": "usr/share/fish/vendor_completions.d/proglog.fish",
  api: "usr/share/proglog/api",
  NOTICE: "usr/share/doc/proglog/copyright",
  LICENSE: "usr/share/doc/proglog/LICENSE",
  "LICENSES.txt": "usr/share/doc/proglog/LICENSES.txt",
};

/**
 * @param unpacked the directory of a release archive
 * @param out the package to write
 * @param time of all files, so that the same sources give the same bytes
 * @param gzip true, or a level
 */
export async function writeDeb(
  unpacked: string,
  out: string,
  {
    version,
    architecture,
    time,
    gzip = true,
  }: { version: string; architecture: string; time: Date; gzip?: true | { level: number } },
): Promise<void> {
  const work = `${out}.d`;
  const [root, control] = [join(work, "root"), join(work, "control")];
  for (const [from, to] of Object.entries(PLACES)) {
    mkdirSync(dirname(join(root, to)), { recursive: true });
    cpSync(join(unpacked, from), join(root, to), { recursive: true });
  }
  for (const name of UNITS) {
    const unit = join(root, "usr/lib/systemd/system", name);
    writeFileSync(unit, readFileSync(unit, "utf8").replace("/usr/local/bin/", "/usr/bin/"));
  }
  mkdirSync(control);
  const description = `Package: proglog
Version: ${version}
Architecture: ${architecture}
Maintainer: The proglog authors
Installed-Size: ${kibibytes(root)}
Depends: libc6
Section: database
Priority: optional
Description: Durable, replicated commit log
 proglog stores ordered streams of records in topics, on a single server or a
 replicated cluster. Clients append and read records over gRPC, gRPC-Web,
 Connect or plain HTTP. This package contains the server, the command-line
 client and systemd units.
`;
  writeFileSync(join(control, "control"), description);
  for (const [name, text] of Object.entries(CONTROL_FILES)) {
    writeFileSync(join(control, name), text);
    chmodSync(join(control, name), text.startsWith("#!") ? 0o755 : 0o644);
  }
  const members: [string, Buffer][] = [["debian-binary", Buffer.from("2.0\n")]];
  for (const [name, dir] of [
    ["control.tar.gz", control],
    ["data.tar.gz", root],
  ] as const) {
    const file = join(work, name);
    await create({ file, cwd: dir, gzip, portable: true, mtime: time }, ["."]);
    members.push([name, readFileSync(file)]);
  }
  writeFileSync(`${out}.part`, archive(members, time));
  renameSync(`${out}.part`, out);
  rmSync(work, { recursive: true });
}

/** The size of a directory's files as Debian counts it: each one in whole KiB. */
function kibibytes(dir: string): number {
  const entries = readdirSync(dir, { recursive: true, withFileTypes: true });
  const sizes = entries.map((entry) =>
    entry.isFile() ? Math.ceil(statSync(join(entry.parentPath, entry.name)).size / 1024) : 1,
  );
  return sizes.reduce((sum, size) => sum + size, 0);
}

/** The format of `ar`: a text header of 60 bytes before each file, which is padded to an even length. */
function archive(members: readonly (readonly [string, Buffer])[], time: Date): Buffer {
  const seconds = String(time.getTime() / 1000);
  const parts = members.flatMap(([name, bytes]) => {
    const header =
      name.padEnd(16) +
      seconds.padEnd(12) +
      "0".padEnd(6) +
      "0".padEnd(6) +
      "100644".padEnd(8) +
      String(bytes.length).padEnd(10);
    return [Buffer.from(`${header}\`\n`), bytes, Buffer.from(bytes.length % 2 === 0 ? "" : "\n")];
  });
  return Buffer.concat([Buffer.from("!<arch>\n"), ...parts]);
}
