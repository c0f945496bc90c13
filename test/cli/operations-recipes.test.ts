// @tiers ci release
// @runtimes bun
// @needs curl jq
// @schedule real-timers

import assert from "node:assert/strict";
import { test } from "node:test";
import { recipe } from "../support/recipe.ts";
import { fromTier } from "../support/tier.ts";
import { follow } from "./support/follow.ts";

// Goal: whoever follows the pages about operations gets what they say. Method: their blocks are run as they stand
// there, one after the other by one shell, in an empty directory; only the ports are free ones.

test("compaction", async () => {
  const serve =
    "proglog serve --data-dir data --retention-interval 1s 2>log &\n" +
    "until proglog topic list >topics 2>&1; do sleep 0.2; done\n";
  const atOnce = `proglog topic update positions --compaction-max-lag 1s
proglog produce positions --key truck-8 -m 51.9,4.5
proglog produce positions --key truck-8 --delete
`;
  const end = `while proglog consume positions --format '%v\\n' | grep , >values; do sleep 0.5; done
proglog consume positions --format 'left %o\\n'`;
  const output = await follow(serve + recipe("operations/compaction", "compaction") + atOnce + end);
  assert.match(output, /^compacted +0 records removed, /m);
  assert.deepEqual(output.match(/^left .*$/gm), ["left 2", "left 4"]);
});

test("a topic is restored to a point in time, beside the original and in its place", async () => {
  const mistake = `
proglog serve --data-dir data 2>log & until proglog topic list >topics 2>&1; do sleep 0.2; done
proglog topic create orders
proglog produce orders -m right
proglog produce orders -m wrong
noon=$(proglog consume orders --count 1 --format '%d')
`;
  const restore = recipe("operations/restore", "point-in-time")
    .replaceAll("/mnt/backup", "./backup")
    .replaceAll("2026-11-23T12:00:00Z", "$noon");
  const printed = await follow(`${mistake}${restore}proglog consume orders`);
  assert.deepEqual(printed.match(/^(?:right|wrong)$/gm), ["right", "right"]);
});

/** Two of three records fail. */
const FAILING = `
proglog serve --data-dir data 2>log & until proglog topic list >topics 2>&1; do sleep 0.2; done
proglog topic create orders
for word in good bad worse; do proglog produce orders --key $word -m $word; done
proglog group create orders billing --max-attempts 1
proglog consume orders --group billing --exec 'grep -q good' || true
`;

test("dead letters", async () => {
  const end = "proglog consume orders --group billing --format 'again %v\\n'";
  const printed = await follow(`${FAILING}${recipe("operations/consumer-groups", "groups")}${end}`);
  assert.match(printed, /^0-1 +bad +1 +\S+ +\S+ +exit code 1$/m);
  assert.ok(printed.includes(`"value":"${btoa("bad")}"`), printed);
  assert.deepEqual(printed.match(/^again .*$/gm), ["again worse"]);
});

test("one server", async () => {
  const script = recipe("operations/one-server", "one-server")
    // What the disk of the tests is like must not matter.
    .replace(/^proglog doctor .*$/m, "$& || true")
    .replace("--duration 5s", "--duration 1s");
  const printed = await follow(script);
  assert.match(printed, /^ratio +an append takes [\d.]+ times as long as a bare sync/m);
  assert.match(printed, /^hello$/m);
});

test("TLS, a certificate that is renewed, and a CA that is replaced", async () => {
  const script = recipe("operations/one-server", "tls").replace(
    "proglog cert new",
    "cp -r certs old\n$&",
  );
  const end = `while proglog whoami --client-cert old/ops.pem --client-key old/ops.key --timeout 2s; do sleep 0.5; done
proglog produce default -m replaced && proglog consume default`;
  const printed = await follow(script + end);
  assert.match(printed, /certificates .* expires in 90d$/m);
  assert.match(printed, /^replaced$/m);
});

test("streams over plain HTTP", async () => {
  const withoutPut = `late=http://localhost:8400/streams/activity/late
for n in 17 42; do curl -H 'content-type: application/json' -d $n $late; done
echo; echo "before $(curl $late)"
curl -X PUT -H 'content-type: application/json' $late
echo "after $(curl $late)"`;
  const printed = await follow(recipe("guides/http", "streams") + withoutPut);
  assert.match(printed, /^before \[17,42\]\nafter \[17,42\]$/m);
  assert.match(printed, /^\[\{"state":"paid"\},17,42\]\{"n":1\}\n\{"n":2\}$/m);
  assert.match(printed, /^Once upon a time(?:event: data|$)/m);
  assert.match(printed, /"streamClosed":true/);
});

/** Changes a byte of the second record of `default`, and ends. */
const DAMAGE = `
proglog serve --data-dir ./data & until proglog cluster status > /dev/null 2>&1; do sleep 0.1; done
for word in first second third; do proglog produce default -m $word; done
kill %1; wait %1
file=$(grep -l second data/topics/*/*.log)
printf X | dd of=$file bs=1 conv=notrunc seek=$(grep -abo second $file | cut -d: -f1) 2> /dev/null
`;

test(
  "damage that is given up, and records that are imported elsewhere",
  fromTier("release"),
  async () => {
    // The first three commands say by their exit code that there is damage.
    const repair = recipe("operations/corruption", "repair").replaceAll(
      /^proglog log (?!.*quarantine).*$/gm,
      "! $&",
    );
    const imported = recipe("operations/corruption", "import").replace(
      "topics/ID",
      "topics/*[1-9]*",
    );
    const printed = await follow(
      [
        DAMAGE,
        repair.replace("! proglog log inspect", "proglog log inspect"),
        "mv data old-data",
        imported,
        "proglog consume orders --format '%o %v\\n'",
      ].join("\n"),
    );
    assert.match(printed, /^damage: topics\/\d+\/\d+\.log at byte \d+, offset 1: /m);
    assert.match(printed, /^0 first\n1 third$/m);
  },
);

test("a damaged directory is rescued through a repaired copy", fromTier("release"), async () => {
  const end = "proglog consume default --format '%o %v\\n'";
  const printed = await follow([DAMAGE, recipe("operations/corruption", "rescue"), end].join("\n"));
  assert.match(printed, /^0 first\n2 third$/m);
});

test(
  "a cluster, a dead server, a full disk, an upgrade and a lost majority",
  fromTier("release"),
  async () => {
    const printed = await follow(
      [
        // It complains about topics that are still being copied to the new servers.
        recipe("operations/cluster", "cluster").replace(
          /^(proglog doctor \S+).*$/m,
          "until $1; do sleep 0.5; done",
        ),
        recipe("operations/cluster", "members"),
        "kill -9 %3",
        recipe("operations/dead-server", "dead-server"),
        recipe("operations/full-disk", "full-disk"),
        "proglog consume payments | wc -l",
        recipe("operations/upgrades", "upgrade"),
        "kill -9 $(jobs -p); wait; rm -r data-2 data-3 data-4",
        recipe("operations/dead-server", "lost-majority"),
        "echo rescued $(proglog consume payments --format '%o\\n' | sed -n '1p;$p')",
      ].join("\n"),
    );
    assert.match(printed, /^ok +servers +3 up$/m);
    assert.match(printed, /^ok +clocks +within /m);
    assert.match(printed, /^100$/m);
    assert.match(printed, /^rescued 900 999$/m);
  },
);
