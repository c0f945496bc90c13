// @tiers release
// @runtimes node
// @schedule real-timers

import assert from "node:assert/strict";
import { resolve } from "node:path";
import { test } from "node:test";
import { recipe } from "../support/recipe.ts";
import { follow } from "./support/follow.ts";

// Goal: "Choose between replicas that differ" leaves the chosen records on every server. Method: one of three server
// processes has a bug, and another is too far behind to decide. A shell then runs the blocks as they stand in the manual.

const FAULTY = [
  process.execPath,
  "--import",
  resolve("test/cli/support/faulty-replica.ts"),
  resolve("src/main.ts"),
];

const step = (name: string) => recipe("operations/dead-server", name);

/** Server 2 loses two acknowledged records. The journals then move on, so that server 3 needs a copy. */
const DIFFER = `
export PROGLOG_SERVER=127.0.0.1:8501,127.0.0.1:8502,127.0.0.1:8503
ADDRESS=(none $(echo $PROGLOG_SERVER | tr , ' '))
start() {
  local n=$1; shift
  "\${@:-proglog}" serve --listen \${ADDRESS[n]} --data-dir data-$n --join $PROGLOG_SERVER --bootstrap-expect 3 \\
    --journal-file-bytes 1MiB --checkpoint-bytes 1MiB 2>>log-$n &
  PID[n]=$!
}
stop() { kill \${PID[$1]}; wait \${PID[$1]}; }
ready() { until proglog health \${ADDRESS[$1]} >/dev/null; do sleep 0.2; done; }
start 1; start 2 ${FAULTY.map((word) => `"${word}"`).join(" ")}; start 3
until [ "$(proglog cluster servers | grep -c ' up ')" = 3 ]; do sleep 0.2; done
proglog queue create payments billing
proglog produce payments -m first
until proglog cluster status --check >/dev/null; do sleep 0.2; done
stop 3
proglog cluster transfer payments \${ADDRESS[1]}
proglog produce payments -m second -m third
proglog produce payments -m fourth
for n in $(seq 12); do head -c 600000 /dev/urandom | base64 | tr -d '\\n' | proglog produce default; done
until proglog cluster status | grep 'no majority decides'; do sleep 0.2; done
start 3; ready 3
stop 1
${step("save-replica")}
start 1; ready 1; stop 2
${step("save-replica").replaceAll("-1", "-2")}
start 2; ready 2
${step("compare-replicas")}
`;

const REPLICAS = "proglog topic describe payments | grep -cE ' (leader|voter|learner) '";
const KEEP = `${step("keep-replica")}until [ "$(${REPLICAS})" = 1 ]; do sleep 0.2; done\n`;

/** Reads each server's own files, because a read from a running cluster may come from any replica. */
const READ_ALL = `
until [ "$(proglog topic describe payments | grep -cE ' (leader|voter) +0 +up')" = 3 ]; do sleep 0.2; done
proglog cluster status | grep 'no majority decides' && exit 1
for n in 1 2 3; do stop $n; done
for n in 1 2 3; do proglog backup final-$n payments --from-dir data-$n; done
proglog serve --data-dir data 2>log &
export PROGLOG_SERVER=$PROGLOG_LISTEN
until proglog health $PROGLOG_SERVER >/dev/null; do sleep 0.2; done
for n in 1 2 3; do
  proglog restore final-$n payments --as final-$n
  echo replica $(proglog consume final-$n)
done
`;

async function expectChosenRecords(script: string): Promise<void> {
  const printed = await follow(DIFFER + script + READ_ALL);
  assert.match(printed, /^< .*"value":"second"/m);
  assert.deepEqual(
    printed.match(/^replica .*$/gm),
    Array(3).fill("replica first second third fourth"),
  );
}

test("the chosen replica replaces the others", async () => {
  await expectChosenRecords(KEEP + step("replicate-again"));
});

test("a topic without a quorum first copies the chosen replica", async () => {
  await expectChosenRecords(`stop 2
${step("allow-copies")}
until proglog topic describe payments | grep -E "\${ADDRESS[3]} +(leader|voter) +0 +up"; do sleep 0.2; done
${KEEP}start 2
${step("replicate-again")}`);
});

test("the chosen backup replaces the topic", async () => {
  await expectChosenRecords(step("restore-replica"));
});
