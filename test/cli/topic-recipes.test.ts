// @tiers ci release
// @runtimes bun
// @needs jq
// @schedule real-timers

import assert from "node:assert/strict";
import { test } from "node:test";
import { recipe } from "../support/recipe.ts";
import { follow } from "./support/follow.ts";

// Goal: the manual's commands for loading, trimming and deleting topics work on three servers, also with
// partitions. Method: one shell runs the blocks as they stand in the manual.

const CLUSTER = `
export PROGLOG_SERVER=127.0.0.1:8501,127.0.0.1:8502,127.0.0.1:8503
for address in $(echo $PROGLOG_SERVER | tr , ' '); do
  count=$((count + 1))
  proglog serve --listen $address --data-dir data-$count --join $PROGLOG_SERVER --bootstrap-expect 3 2>log-$count &
done
until [ "$(proglog cluster servers | grep -c ' up ')" = 3 ]; do sleep 0.2; done
`;

/** The rest of each line that begins with this word. */
function linesOf(word: string, printed: string): string[] {
  return [...printed.matchAll(new RegExp(`^${word} (.*)$`, "gm"))].map(([, rest = ""]) => rest);
}

test("the runbooks work with a partitioned topic, which is then deleted", async () => {
  const printed = await follow(`${CLUSTER}
proglog topic create payments --partitions 2
seq 150 | proglog produce payments --partition 0
${recipe("operations/full-disk", "full-disk")}
echo kept $(proglog consume payments | wc -l)
proglog topic create orders --partitions 2 --partitioning client
for word in good bad worse; do proglog produce orders --partition 0 --key $word -m $word; done
proglog group create orders billing --max-attempts 1
proglog consume orders --group billing --exec 'grep -q good' || true
${recipe("operations/consumer-groups", "groups")}
proglog consume orders --group billing --format 'retried %v\\n'
${recipe("operations/consumer-groups", "resume")}
proglog consume orders --group billing --format 'moved %v\\n'
${recipe("concepts/consumer-groups", "hold")}
${recipe("operations/monitoring", "log-level").replace("/var/lib/proglog", "data-1")}
${recipe("concepts/records-and-topics", "delete-queue")}
proglog group list orders | sed 's/^/group /'
echo records $(proglog consume orders | wc -l)
${recipe("concepts/records-and-topics", "delete-topic")}
proglog topic list -o json | jq -r '"topic " + .name'
`);
  assert.deepEqual(linesOf("kept", printed), ["100"]);
  assert.ok(printed.includes(`"value":"${btoa("bad")}"`), printed);
  assert.deepEqual(linesOf("retried", printed), ["worse"]);
  assert.deepEqual(linesOf("moved", printed).sort(), ["bad", "worse"]);
  assert.doesNotMatch(printed, /^group billing/m);
  assert.deepEqual(linesOf("records", printed), ["3"]);
  assert.deepEqual(linesOf("topic", printed).slice(-2), ["default", "payments"]);
});

test("files are loaded as spreadsheets and Windows save them", async () => {
  const printed = await follow(String.raw`${CLUSTER}
printf '\xef\xbb\xbfcustomer,city,total\r\nann,K\xc3\xb6ln,12.50\r\n' > orders.csv
${recipe("guides/files", "csv")}
printf 'Orders;;\r\ncustomer;city;total\r\nann;K\xf6ln;12.50\r\n' > windows.csv
proglog produce orders windows.csv --key-column customer --encoding windows-1252
printf 'customer\tcity\ttotal\r\nann\tK\xf6ln\t12.50\r\n' | iconv -f latin1 -t utf-16 > unicode.txt
proglog produce orders unicode.txt --key-column customer
tail -1 orders.csv > headless.csv
proglog produce orders headless.csv --key-column customer --columns customer,city,total
${recipe("guides/files", "repeat").repeat(2)}
printf '{"customer":{"id":7}}\r\n' | iconv -t utf-16 > orders.ndjson
printf '[\r\n  {"customer": {"id": 8}}\r\n]\r\n' > orders.json
${recipe("guides/files", "ndjson")}
proglog consume orders --format 'record %k %v\n'
`);
  assert.deepEqual(linesOf("record", printed), [
    ...Array(5).fill('ann {"customer":"ann","city":"Köln","total":"12.50"}'),
    '7 {"customer":{"id":7}}',
    '8 {"customer":{"id":8}}',
  ]);
});
