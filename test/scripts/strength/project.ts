import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";

/** The text before the conditions is longer in bytes than in characters. */
export const SOURCE = `// Größe → 📦 if (inComment) return;
export function sizeOf(count: number): string {
  if (count < 0 || count > 9) return "invalid";
  if (count === 0) return "small";
  else if (count === 7) for (const word of ["lucky"]) return word;
  return count < 5 ? "small" : "large";
}
export function drain(left: number): void {
  for (;;) if (left-- === 0) break;
}
`;

const TEST = `import { expect, test } from "bun:test";
import { drain, sizeOf } from "../../src/boxes/size.ts";
import { SMALL } from "./expected.ts";
test("sizes", () => {
  expect([-1, 0, 1].map(sizeOf)).toEqual(["invalid", SMALL, SMALL]);
  drain(2);
});
`;

/** Creates a project with one source, and a test that checks only a part of it. */
export function createProject(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), "strength-project-"));
  t.after(() => rmSync(root, { recursive: true }));
  const write = (name: string, text: string) => {
    const path = join(root, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
    return path;
  };
  write("test/boxes/expected.ts", 'export const SMALL = "small";');
  return {
    root,
    write,
    sourcePath: write("src/boxes/size.ts", SOURCE),
    testPath: write("test/boxes/size.test.ts", TEST),
  };
}
