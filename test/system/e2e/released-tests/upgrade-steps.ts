import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DEPRECATED_NAMES } from "../../released/removals.ts";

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

const TYPESCRIPT = {
  file: "test/system/clients/scenarios/typescript-driver.ts",
  upgradeNote: DEPRECATED_NAMES,
};
const PYTHON = { file: "clients/python/tests/driver.py", upgradeNote: DEPRECATED_NAMES };
const WEBHOOKS = { file: "test/cli/webhooks.test.ts", upgradeNote: DEPRECATED_NAMES };
const ERASURE = "A deletion erases the history of its key in new topics.";

export const UPGRADE_STEPS: readonly UpgradeStep[] = [
  { ...TYPESCRIPT, from: "    from: toPosition(request.from),\n", to: "" },
  {
    ...TYPESCRIPT,
    from: "return await context.run(request.context, () => work(",
    to: `if (request.from !== undefined)
      await createAdmin(log).createGroup(request.topic, request.group, { from: toPosition(request.from), ifExists: "keep" });
    $&`,
  },
  {
    ...TYPESCRIPT,
    from: "undici.globalDispatcher.1",
    to: "undici.globalDispatcher.2",
    upgradeNote: "The packages need Node.js 26, Python 3.15 and Go 1.27.",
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
  ...["test/cli/access-cluster.test.ts", "test/cli/record-ids.test.ts"].map((file) => ({
    file,
    from: /--may(", "| )produce[a-z,]*/g,
    to: "$&$1--topic$1*",
    upgradeNote: "Grants name their topics.",
  })),
  {
    file: "test/cli/backup.test.ts",
    from: /"restore", archive, "--until", until\b/g,
    to: '$&, "--yes"',
    upgradeNote: "Commands ask before they remove or skip records.",
  },
  {
    file: "test/cli/import-streams.test.ts",
    from: "Added 1 record to delete expired streams\\n.*",
    to: "",
    upgradeNote: "A tombstone deletes its key's HTTP stream, and expiry appends one.",
  },
  {
    file: "test/cli/import-streams.test.ts",
    from: /"compacted", \.\.\.compaction, (.*?await writeStreams\(old, topic\);)/s,
    to: '"compacted", $1\n  await run(old, "topic", "update", "compacted", ...compaction, "--yes");',
    upgradeNote: "A compacted topic refuses streams.",
  },
  {
    file: "test/cli/operations-recipes.test.ts",
    from: "before 1742",
    to: "before \\[17,42\\]",
    upgradeNote: "Posted JSON reads back as an array, also without a PUT.",
  },
  { ...WEBHOOKS, from: /group aside/g, to: "queue dead-letters" },
  { ...WEBHOOKS, from: "--max-aside-records", to: "--max-dead-letters" },
  {
    file: "test/cli/key-prefixes.test.ts",
    from: /topic create (\$\{topic\}|chat)/g,
    to: "$& --erase-deleted-keys off",
    upgradeNote: ERASURE,
  },
  {
    file: "test/cli/setting-risks.test.ts",
    from: /topic create [abc](?= --compaction)/g,
    to: "$& --erase-deleted-keys off",
    upgradeNote: ERASURE,
  },
  {
    file: "test/cli/erased-keys.test.ts",
    from: /topic create \$\{name\}/g,
    to: "$& --erase-deleted-keys off",
    upgradeNote: ERASURE,
  },
  {
    file: "test/cli/e2e/compaction.test.ts",
    from: '"deletion":true}',
    to: '"deletion":true,"erases":true}',
    upgradeNote: ERASURE,
  },
  {
    file: "test/system/clients/scenarios/cases/keys.ts",
    from: 'ifExists: "fail", settings: INDEXED',
    to: 'ifExists: "fail", settings: { ...INDEXED, eraseDeletedKeys: false }',
    upgradeNote: ERASURE,
  },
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
