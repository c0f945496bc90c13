import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";

const SOURCE = "src/console";

/**
 * When uPlot loads, it passes `navigator.language` to `Intl`, which throws for what browsers report in some locales, such
 * as `C.UTF-8`. The console formats its numbers in English anyway. A module with this statement would be dropped as unused.
 */
const SET_LANGUAGE = 'Object.defineProperty(navigator,"language",{value:"en"});';

/** A module with the files of the console, so that the server is one file and loads nothing from elsewhere. */
export function consoleModule(): string {
  return moduleOf({
    "": readFileSync(`${SOURCE}/page.html`, "utf8"),
    "app.css": ["node_modules/uplot/dist/uPlot.min.css", `${SOURCE}/style.css`]
      .map((file) => readFileSync(file, "utf8"))
      .join("\n"),
    "app.js": SET_LANGUAGE + bundle("main.tsx", "esm"),
  });
}

/** The same for the worker that decodes records, which is loaded only with a schema registry. */
export function decoderModule(): string {
  return moduleOf({ "decoder.js": bundle("decoder-worker.ts", "iife") });
}

function bundle(entry: string, format: "esm" | "iife"): string {
  const flags = ["--target=browser", `--format=${format}`, "--minify", "--production"];
  return execFileSync("bun", ["build", `${SOURCE}/${entry}`, ...flags], {
    encoding: "utf8",
    maxBuffer: 2 ** 24,
  });
}

function moduleOf(files: Readonly<Record<string, string>>): string {
  return `// Made from ${SOURCE} by "npm run generate -- code".
export const FILES: Readonly<Record<string, string>> = ${JSON.stringify(files, undefined, 2)};
`;
}
