// Refuses an old Node.js, which must be able to parse this file.
const NODE_MIN = 26;

const { node, bun, deno } = process.versions;
// Bun and Deno also report a version of Node.js, which they emulate.
const IS_SUPPORTED = Boolean(bun || deno) || Number.parseInt(node, 10) >= NODE_MIN;
const REFUSAL = `Cannot run on Node.js ${node}: proglog requires Node.js ${NODE_MIN} or later. Upgrade Node.js`;

/** For the entry points that an application imports. */
export function checkRuntime() {
  if (!IS_SUPPORTED) throw new Error(REFUSAL);
}

/** For the command and the npm scripts. */
export function exitIfUnsupported() {
  if (IS_SUPPORTED) return;
  process.stderr.write(`proglog: ${REFUSAL}\n`);
  process.exit(1);
}
