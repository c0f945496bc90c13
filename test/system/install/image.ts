import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const FILE = readFileSync("deploy/Containerfile", "utf8");

/** The value of the last such instruction. */
function instruction(pattern: RegExp): string {
  const found = [...FILE.matchAll(pattern)].at(-1)?.[1];
  assert.ok(found !== undefined, `deploy/Containerfile has no ${pattern}`);
  return found;
}

const commandOf = (pattern: RegExp): string[] => JSON.parse(instruction(pattern)) as string[];

/** What the container file says about building and running the image. */
export const IMAGE = {
  version: instruction(/^ARG VERSION=(.*)$/gm),
  unpack: instruction(/^RUN (.*)$/gm),
  user: instruction(/^USER (.*)$/gm),
  env: Object.fromEntries(
    instruction(/^ENV (.*)$/gm)
      .split(" ")
      .map((one) => one.split("=")),
  ) as Record<string, string>,
  entrypoint: commandOf(/^ENTRYPOINT (.*)$/gm),
  command: commandOf(/^CMD (.*)$/gm),
  healthCheck: commandOf(/^HEALTHCHECK .*CMD (.*)$/gm),
};
