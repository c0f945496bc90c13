/** Determines the lines to examine, from paths on the command line or from a change. */
import { execFileSync } from "node:child_process";
import { globSync } from "node:fs";
import { relative } from "node:path";
import type { Site } from "./sources.ts";

/** A range of lines in a source file. Both ends are included. */
export interface Target {
  readonly path: string;
  readonly line: number;
  readonly lastLine: number;
}

/** @param argument a directory, a file or `FILE:LINE` */
export function namedTargets(argument: string): Target[] {
  const [, name = argument, line] = /^(.+):(\d+)$/.exec(argument) ?? [];
  const paths = globSync(name.endsWith(".ts") ? name : `${name}/**/*.ts`)
    .map((path) => relative(".", path))
    .filter(isHandWritten);
  if (paths.length === 0) throw new Error(`"${argument}" names no hand-written TypeScript file.`);
  return paths.map((path) => ({
    path,
    line: Number(line ?? 1),
    lastLine: Number(line ?? Infinity),
  }));
}

/** Returns the lines of `src/` that changed since the branch left `base`, committed or not. */
export function changedTargets(base: string): Target[] {
  const git = (...args: string[]) =>
    execFileSync("git", [...args, "--", "src"], { encoding: "utf8", maxBuffer: 2 ** 28 });
  const format = ["--unified=0", "--no-prefix", "--no-color", "--no-ext-diff"];
  const untracked = git("ls-files", "--others", "--exclude-standard").split("\n");
  return [
    ...targetsOfDiff(git("diff", ...format, "--merge-base", base)),
    ...untracked.filter(isHandWritten).flatMap(namedTargets),
  ];
}

/** @param diff a unified diff without context lines and without prefixes of paths */
export function targetsOfDiff(diff: string): Target[] {
  const targets: Target[] = [];
  let path = "";
  for (const text of diff.split("\n")) {
    if (text.startsWith("+++ ")) path = text.slice(4);
    const [, line, count = "1"] = /^@@ \S+ \+(\d+)(?:,(\d+))? @@/.exec(text) ?? [];
    if (line !== undefined && count !== "0" && isHandWritten(path))
      targets.push({ path, line: Number(line), lastLine: Number(line) + Number(count) - 1 });
  }
  return targets;
}

export function overlaps(target: Target, path: string, site: Site): boolean {
  return target.path === path && target.line <= site.lastLine && site.line <= target.lastLine;
}

function isHandWritten(path: string): boolean {
  return path.endsWith(".ts") && !path.endsWith(".d.ts") && !path.includes("/gen/");
}
