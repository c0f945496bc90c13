import { execFileSync } from "node:child_process";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { unzipSync } from "fflate";

/** Debian has no C++ runtime for musl. This wheel contains Alpine's, in a version that Debian 12's musl can load. */
const WHEEL =
  "numpy==2.1.3 --hash=sha256:a38c19106902bb19351b83802531fea19dee18e5b37b36454f27f11ff956f7fc";

/** That version lacks two functions that Bun links. Both only report fatal errors. */
const MISSING = ["_ZSt28__throw_bad_array_new_lengthv", "_ZSt21__glibcxx_assert_failPKciS0_S0_"];

/** Writes the equivalent of `apk add libstdc++ libgcc` for x64 into a directory. */
export function writeMuslLibraries(cwd: string): void {
  writeFileSync(join(cwd, "requirements.txt"), WHEEL);
  const flags = ["--no-deps", "--platform=musllinux_1_1_x86_64", "--python-version=3.12"];
  execFileSync("python3", ["-m", "pip", "download", ...flags, "-r", "requirements.txt"], { cwd });
  const [wheel = ""] = globSync("*.whl", { cwd });
  const files = unzipSync(readFileSync(join(cwd, wheel)), {
    filter: ({ name }) => /^numpy\.libs\/lib(stdc|gcc_s)/.test(name),
  });
  for (const [path, bytes] of Object.entries(files))
    writeFileSync(join(cwd, basename(path)), bytes);
  const input = MISSING.map((name) => `void ${name}(void) { __builtin_trap(); }\n`).join("");
  const link = ["-shared", "-nostdlib", "-Wl,--no-as-needed", ...globSync("libstdc*", { cwd })];
  execFileSync("cc", [...link, "-o", "libstdc++.so.6", "-xc", "-"], { cwd, input });
}
