// @runtimes bun node deno
// @schedule own-process

// The part of the contract that needs a real disk: modes, large files, system errors, descriptors and memory maps.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import {
  mkdtemp,
  readdir,
  readFile,
  readlink,
  rm,
  stat,
  symlink,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { concat } from "../../src/base/bytes.ts";
import { isFatal, platformCode } from "../../src/base/errors.ts";
import { GIB, KIB, MIB, toPosition } from "../../src/base/units.ts";
import { BunFileSystem } from "../../src/platform/bun-file-system.ts";
import { DESCRIPTORS_PER_FILE, diskFileSystem } from "../../src/platform/disk-file-system.ts";
import {
  gather,
  patiently,
  skipBytes,
  WRITE_PARTS_MAX,
} from "../../src/platform/node-file-system.ts";
import { BUN, IS_BUN, IS_DENO } from "../../src/platform/runtime.ts";
import { RUN_SCRIPT, skipOnDeno } from "../support/deno.ts";
import { DISK_ADAPTERS, type DiskAdapter } from "../support/disk-adapters.ts";
import fc from "../support/fast-check.ts";
import { bytes, putText, readText, rejectsWith, withFile } from "../support/files.ts";

const isLinux = process.platform === "linux";
const isWindows = process.platform === "win32";

for (const adapter of DISK_ADAPTERS) {
  describe(`on a real disk: ${adapter.name}`, () => diskContract(adapter));
}

test(
  "by default, not even a small read from the page cache runs on the main thread",
  skipOnDeno("Deno takes a result at once if the other thread is quick"),
  () =>
    inDirectory(async (root) => {
      await writeFile(join(root, "file"), "cached");
      const file = await diskFileSystem(root).open("file", { mode: "read" });
      try {
        for (let round = 0; round < 50; round += 1) {
          const reading = file.read(new Uint8Array(6), toPosition(0));
          // Microtasks give the event loop no turn, so no result of another thread can arrive.
          for (let left = 20; left > 0; left -= 1) await Promise.resolve();
          assert.equal(await Promise.race([reading, "pending"]), "pending");
          assert.equal(await reading, 6);
        }
      } finally {
        await file.close();
      }
    }),
);

function diskContract(adapter: DiskAdapter): void {
  test("the bytes of a write and of a read pass through another thread", { skip: !isLinux }, () =>
    inDirectory(async (root) => {
      const bytesOfThisThread = () => {
        const counts = readFileSync("/proc/thread-self/io", "utf8").matchAll(/^[rw]char: (\d+)/gm);
        return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
      };
      for (const syncWrites of [false, true]) {
        await withFile(adapter.at(root).open("a", { mode: "create", syncWrites }), async (file) => {
          const part = new Uint8Array(64 * KIB);
          const before = bytesOfThisThread();
          await file.write([part], toPosition(0));
          await file.write([part, part], toPosition(1));
          assert.equal(await file.read(part, toPosition(0)), part.length);
          assert.ok(bytesOfThisThread() - before < part.length);
        });
      }
    }),
  );

  // A device accepts writes, and refuses syncs.
  test(
    "without O_DSYNC, a synced write is followed by a sync",
    { skip: !isLinux || !IS_DENO },
    () =>
      withFile(adapter.at("/dev").open("null", { mode: "write", syncWrites: true }), (file) =>
        failsWith("EINVAL", "fatal", file.write([bytes("x")], toPosition(0))),
      ),
  );

  test(
    "files have mode 0600 and directories 0700, even with a umask of 0",
    { skip: isWindows },
    () =>
      inDirectory(async (root) => {
        const program = `
        await fs.makeDir("dir/below");
        await fs.open("dir/below/a", { mode: "create" });
        await fs.open("dir/b", { mode: "create-new" });`;
        await runChild(adapter, root, "umask 0", program);
        assert.equal((await stat(join(root, "dir"))).mode & 0o777, 0o700);
        assert.equal((await stat(join(root, "dir/below"))).mode & 0o777, 0o700);
        assert.equal((await stat(join(root, "dir/below/a"))).mode & 0o777, 0o600);
        assert.equal((await stat(join(root, "dir/b"))).mode & 0o777, 0o600);
      }),
  );

  test("the root itself is made by makeDir()", () =>
    inDirectory(async (root) => {
      const fs = adapter.at(join(root, "new/root"));
      assert.equal(await fs.exists(""), false);
      await rejectsWith("ENOENT", fs.list(""));
      await fs.makeDir("");
      assert.deepEqual(await fs.list(""), []);
    }));

  test("positions go beyond 4 GiB", { skip: isWindows }, () =>
    inDirectory(async (root) => {
      const fs = adapter.at(root);
      await withFile(fs.open("a", { mode: "create" }), async (file) => {
        await file.write([bytes("far")], toPosition(5 * GIB + 1));
        assert.equal(await file.size(), 5 * GIB + 4);
        assert.equal(await readText(file, 5 * GIB, 9), "\0far");
        await file.write([bytes("edge")], toPosition(4 * GIB - 2));
        await withFile(fs.open("a", { mode: "read" }), async (reader) => {
          assert.equal(await readText(reader, 4 * GIB - 2, 2), "ed");
          assert.equal(await readText(reader, 4 * GIB - 2, 4), "edge");
          assert.equal(await readText(reader, 5 * GIB, 9), "\0far");
        });
        await file.truncate(4 * GIB + 7);
        assert.equal(await file.size(), 4 * GIB + 7);
      });
    }),
  );

  test("a full device rejects writes with ENOSPC", { skip: !isLinux }, async () => {
    for (const syncWrites of [false, true]) {
      const file = await adapter.at("/dev").open("full", { mode: "write", syncWrites });
      await failsWith("ENOSPC", "tolerated", file.write([bytes("x")], toPosition(0)));
      await failsWith("ENOSPC", "tolerated", file.write([bytes("x"), bytes("y")], toPosition(0)));
      await file.close();
    }
  });

  // Directories and files of /proc cannot be synced, and say so: the call does reach the system.
  test("syncs that the system refuses reject, but for those of directories that cannot be synced", {
    skip: !isLinux,
  }, async () => {
    const fs = adapter.at("/proc");
    await fs.syncDir("self");
    await withFile(fs.open("self/stat", { mode: "read" }), (file) =>
      failsWith("EINVAL", "fatal", file.sync()),
    );
  });

  // Files of /proc are given a page at a time.
  test("read() goes on after a short read", { skip: !isLinux }, () =>
    withFile(adapter.at("/proc").open("self/smaps", { mode: "read" }), async (file) => {
      const text = await readText(file, 0, 8 * MIB);
      assert.ok(text.length > 20_000, `${text.length} bytes`);
      assert.match(text, /VmFlags:[^\n]*\n$/);
    }),
  );

  // A process may write files of a certain size only: the last write that fits in part is short.
  test("write() goes on after a short write", { skip: !isLinux }, () =>
    inDirectory(async (root) => {
      const program = `
        const file = await fs.open("a", { mode: "create" });
        const parts = [new Uint8Array(3000).fill(1), new Uint8Array(3000).fill(2)];
        await file.write(parts, 10).catch((error) => console.log(JSON.stringify({ ...error })));`;
      const failure = JSON.parse(
        await runChild(adapter, root, "trap '' XFSZ; ulimit -f 8", program),
      );
      assert.equal(failure.code, "EFBIG");
      assert.match(failure.syscall, /^p?writev?$/);
      const got = await readFile(join(root, "a"));
      assert.deepEqual([got.length, got.indexOf(1), got.indexOf(2)], [4096, 10, 3010]);
      assert.ok(got.subarray(3010).every((byte) => byte === 2));
    }),
  );

  test(
    "a synced write asks the system for O_DSYNC",
    { skip: !isLinux, ...skipOnDeno("Deno syncs after the write instead") },
    () =>
      inDirectory(async (root) => {
        const fs = adapter.at(root);
        const flags = async () => {
          const [fd] = await descriptorsOf(join(root, "a"));
          const text = await readFile(`/proc/self/fdinfo/${fd}`, "utf8");
          return Number.parseInt(/flags:\s+(\d+)/.exec(text)?.[1] ?? "", 8);
        };
        const O_DSYNC = 0o10000;
        await withFile(fs.open("a", { mode: "create", syncWrites: true }), async () => {
          assert.equal((await flags()) & O_DSYNC, O_DSYNC);
        });
        await withFile(fs.open("a", { mode: "write" }), async () => {
          assert.equal((await flags()) & O_DSYNC, 0);
        });
      }),
  );

  test(
    "errors name their system call, so that only a failed change of a file is fatal",
    { skip: !isLinux },
    () =>
      inDirectory(async (root) => {
        const fs = adapter.at(root);
        await fs.makeDir("dir");
        await putText(fs, "a", "x");
        await symlink("loop", join(root, "loop"));
        await failsWith("ENOENT", "tolerated", fs.open("b", { mode: "read" }));
        await failsWith("ELOOP", "tolerated", fs.exists("loop"));
        await failsWith("EISDIR", "tolerated", fs.remove("dir"));
        await failsWith("ENOTDIR", "tolerated", fs.remove("a/b"));
        await withFile(fs.open("dir", { mode: "read" }), (file) =>
          failsWith("EISDIR", "tolerated", readText(file, 0, 1)),
        );
        await withFile(fs.open("a", { mode: "read" }), async (file) => {
          await failsWith("EBADF", "fatal", file.write([bytes("y")], toPosition(0)));
          await failsWith("EINVAL", "fatal", file.truncate(0));
        });
      }),
  );

  test("an open file has one descriptor, and a closed file has none", { skip: !isLinux }, () =>
    inDirectory(async (root) => {
      const fs = adapter.at(root);
      await putText(fs, "a", "x");
      await withFile(fs.open("a", { mode: "read" }), async (file) => {
        assert.equal(await file.size(), 1);
        assert.equal(await readText(file, 0, 1), "x");
        // An object that the runtime has wrapped around the descriptor must not close it when it is collected.
        BUN?.gc(true);
        assert.equal((await descriptorsOf(join(root, "a"))).length, 1);
      });
      await withFile(fs.open("a", { mode: "write" }), async () => {
        assert.equal((await descriptorsOf(join(root, "a"))).length, DESCRIPTORS_PER_FILE);
      });
      assert.deepEqual(await descriptorsOf(join(root, "a")), []);
    }),
  );

  test(
    "a file is mapped only with mmap, and only if it is opened for reading",
    { skip: !isLinux },
    () =>
      inDirectory(async (root) => {
        for (const mode of ["write", "read"] as const) {
          await writeFile(join(root, mode), "x");
          await withFile(adapter.at(root).open(mode, { mode }), async (file) => {
            assert.equal(await readText(file, 0, 1), "x");
            assert.equal(
              await isMapped(join(root, mode)),
              mode === "read" && adapter.mapsReads === true,
            );
          });
        }
      }),
  );
}

test("each runtime gets its own adapter, and only Bun's uses mmap", { skip: !isLinux }, () =>
  inDirectory(async (root) => {
    const fs = diskFileSystem(root, { mmap: true });
    assert.equal(fs instanceof BunFileSystem, IS_BUN);
    await putText(fs, "a", "x");
    await withFile(fs.open("a", { mode: "read" }), async (file) => {
      assert.equal(await readText(file, 0, 1), "x");
      assert.equal(await isMapped(join(root, "a")), IS_BUN);
    });
  }),
);

describe("parts of a write", () => {
  const parts = fc.array(fc.uint8Array({ maxLength: 5 }), { maxLength: 3 * WRITE_PARTS_MAX });

  test("gather() keeps the bytes, in few enough parts without empty ones", () => {
    fc.assert(
      fc.property(parts, (given) => {
        const gathered = gather(given);
        assert.ok(gathered.length <= WRITE_PARTS_MAX);
        assert.ok(gathered.every((part) => part.length > 0));
        assert.deepEqual(concat(gathered), concat(given));
      }),
    );
    const many = Array.from({ length: 10 * WRITE_PARTS_MAX + 3 }, (_, at) => bytes(`${at} `));
    assert.ok(gather(many).length <= WRITE_PARTS_MAX);
    assert.deepEqual(concat(gather(many)), concat(many));
  });

  test("skipBytes() leaves what a short write left", () => {
    fc.assert(
      fc.property(fc.array(fc.uint8Array({ minLength: 1, maxLength: 5 })), fc.nat(), (given, n) => {
        const all = concat(given);
        const count = n % (all.length + 1);
        assert.deepEqual(concat(skipBytes(given, count)), all.subarray(count));
        assert.ok(skipBytes(given, count).every((part) => part.length > 0));
      }),
    );
  });
});

const error = (code: string) => Object.assign(new Error(code), { code });

test("what somebody else has open is tried again, for a bounded time", async () => {
  let tries = 0;
  const free = async () => {
    tries += 1;
    if (tries < 4) throw error("EPERM");
    return "renamed";
  };
  assert.equal(await patiently(free, ["EPERM"]), "renamed");
  assert.equal(tries, 4);
  let others = 0;
  const never = async () => {
    others += 1;
    throw error("EBUSY");
  };
  await rejectsWith("EBUSY", patiently(never, ["EBUSY"]));
  assert.ok(others > 4);
});

test("any other error is told at once", async () => {
  let tries = 0;
  const missing = async () => {
    tries += 1;
    throw error("ENOENT");
  };
  await rejectsWith("ENOENT", patiently(missing, ["EPERM"]));
  assert.equal(tries, 1);
});

async function inDirectory(work: (root: string) => Promise<void>): Promise<void> {
  const root = await mkdtemp(join(tmpdir(), "proglog-disk-"));
  try {
    await work(root);
  } finally {
    await rm(root, { recursive: true });
  }
}

/** Checks the code of a rejection, and whether a server would exit because of it. */
async function failsWith(
  code: string,
  kind: "fatal" | "tolerated",
  promise: Promise<unknown>,
): Promise<void> {
  await assert.rejects(promise, (thrown: NodeJS.ErrnoException) => {
    assert.equal(platformCode(thrown), code);
    assert.equal(typeof thrown.syscall, "string");
    assert.equal(isFatal(thrown), kind === "fatal", thrown.syscall);
    return true;
  });
}

/** Runs `program` in a new process after the shell command `setUp`, with the adapter as `fs`. Returns its output. */
async function runChild(
  adapter: DiskAdapter,
  root: string,
  setUp: string,
  program: string,
): Promise<string> {
  const module = new URL("../support/disk-adapters.ts", import.meta.url);
  const script = join(root, "program.mjs");
  await writeFile(
    script,
    `const { DISK_ADAPTERS } = await import(${JSON.stringify(module.href)});
    const fs = DISK_ADAPTERS[${DISK_ADAPTERS.indexOf(adapter)}].at(${JSON.stringify(root)});
    ${program}`,
  );
  const child = spawnSync("sh", ["-c", `${setUp}; exec "$0" "$@"`, ...RUN_SCRIPT, script], {
    encoding: "utf8",
  });
  assert.equal(child.status, 0, child.stderr);
  return child.stdout;
}

async function descriptorsOf(path: string): Promise<string[]> {
  const fds = await readdir("/proc/self/fd");
  const targets = await Promise.all(
    fds.map((fd) => readlink(`/proc/self/fd/${fd}`).catch(() => "")),
  );
  return fds.filter((_, at) => targets[at] === path);
}

async function isMapped(path: string): Promise<boolean> {
  return (await readFile("/proc/self/maps", "utf8")).includes(`${path}\n`);
}
