import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/**
 * A change that an upgrade note asks of users, made in a file of the previous release. Its tests then still check
 * everything else, which an exception does not.
 */
interface UpgradeStep {
  readonly file: string;
  readonly from: string | RegExp;
  /** As for `String.replace`. */
  readonly to: string;
  /** The bold beginning of the changelog's upgrade note. */
  readonly upgradeNote: string;
}

export const UPGRADE_STEPS: readonly UpgradeStep[] = [
  {
    file: "test/system/clients/scenarios/cases/deletions.ts",
    from: 'actions: ["produce"]',
    to: 'actions: ["produce", "delete"]',
    upgradeNote: "Erasing needs the action `delete`.",
  },
  {
    file: "test/system/clients/scenarios/cases/failing-jobs.ts",
    from: /deadLetterHold: 50_000,| --dead-letter-hold 40s/g,
    to: "",
    upgradeNote: "Dead letters no longer expire with a queue's retention.",
  },
  // These topics grow while a job is unfinished. None of the scenarios depends on the order of a key.
  ...(
    [
      ["growth", /(?<=group: \{ )(?=lease: "1h")/, 'order: "none", '],
      [
        "transactions",
        /(?<=a growth does not",\s+output: \{\},\s+group: )UNTIMED/,
        '{ ...UNTIMED, order: "none" }',
      ],
      [
        "workers",
        /(?<=the growth of its topic, and a restore after that",\s+group: )\{\}/,
        '{ order: "none" }',
      ],
    ] as const
  ).map(([name, from, to]) => ({
    file: `test/system/clients/scenarios/cases/${name}.ts`,
    from,
    to,
    upgradeNote:
      "A topic that is partitioned by client does not grow while a consumer group that orders by key has unfinished jobs.",
  })),
];

/** @param dir has files of the previous release */
export function applyUpgradeSteps(dir: string): void {
  for (const { file, from, to } of UPGRADE_STEPS) {
    if (!existsSync(join(dir, file))) continue;
    const source = readFileSync(join(dir, file), "utf8");
    const changed = source.replace(from, to);
    assert.notEqual(changed, source, `${file} does not contain ${from}`);
    writeFileSync(join(dir, file), changed);
  }
}
