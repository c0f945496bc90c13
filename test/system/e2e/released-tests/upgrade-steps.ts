import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DEPRECATED_NAMES } from "../../released/removals.ts";

/**
 * A change that an upgrade note asks of users, made in a file of the previous release that many of its tests share.
 * Without it, all of these tests would be exceptions.
 */
interface UpgradeStep {
  readonly file: string;
  readonly from: string | RegExp;
  /** As for `String.replace`. */
  readonly to: string;
  /** The bold beginning of the changelog's upgrade note. */
  readonly upgradeNote: string;
}

const TYPESCRIPT = {
  file: "test/system/clients/scenarios/typescript-driver.ts",
  upgradeNote: DEPRECATED_NAMES,
};
const PYTHON = { file: "clients/python/tests/driver.py", upgradeNote: DEPRECATED_NAMES };

export const UPGRADE_STEPS: readonly UpgradeStep[] = [
  { ...TYPESCRIPT, from: "    from: toPosition(request.from),\n", to: "" },
  {
    ...TYPESCRIPT,
    from: "return await context.run(request.context, () => work(",
    to: `if (request.from !== undefined)
      await createAdmin(log).createGroup(request.topic, request.group, { from: toPosition(request.from), ifExists: "keep" });
    $&`,
  },
  { ...PYTHON, from: '        start=to_start(request.get("from")),\n', to: "" },
  {
    ...PYTHON,
    from: "    running = (functools.partial(",
    to: `    if "from" in request:
        await resolve(topic.create_group(request["group"], start=to_start(request["from"])))
$&`,
  },
  {
    file: "clients/go/internal/driver/main.go",
    from: /\tcase "cancelRetrying":.*?RetryNow\)\n/s,
    to: "",
    upgradeNote: DEPRECATED_NAMES,
  },
];

/** @param dir has the files of the previous release */
export function applyUpgradeSteps(dir: string): void {
  for (const { file, from, to } of UPGRADE_STEPS) {
    const source = readFileSync(join(dir, file), "utf8");
    const changed = source.replace(from, to);
    assert.notEqual(changed, source, `${file} does not contain ${from}`);
    writeFileSync(join(dir, file), changed);
  }
}
