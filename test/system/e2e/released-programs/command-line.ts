/** What scripts do with the command-line program. */
import { GROUP, PREFIX } from "./access.ts";
import { command, type Visit } from "./visit.ts";

const [EVENTS, KEYED, BULK, JOBS] = ["events", "keyed", "bulk", "jobs"].map(
  (name) => `${PREFIX}cli-${name}`,
);
const JSON_OUTPUT = "--output=json";
/** Only a read from the end is sure to see the caller's own writes on a follower. */
const ALL_RECORDS = "--offset=-100 --format=json";
/** With these flags, a queue stores the same settings in both versions. */
const NEW_DEFAULTS =
  "--holds-retention=on --retry-for=1d --retry-delay=1s --max-open-records=10000 --decode-grace=15m";

export async function useRecords(visit: Visit): Promise<void> {
  const { server } = visit;
  if (server === 0) {
    const options = { varying: ["id"] };
    await command(
      visit,
      "owner",
      `topic create ${EVENTS} --stamp-writer=on ${JSON_OUTPUT}`,
      options,
    );
    for (const topic of [KEYED, BULK])
      await command(visit, "owner", `topic create ${topic} --partitions=2`);
  }
  const input = `ann=a${server}\nbob=b${server}\n`;
  await command(visit, "writer", `produce ${EVENTS} --key-separator== --header=via=cli`, { input });
  await command(
    visit,
    "reader",
    `consume ${EVENTS} --follow --count=${2 * server + 2} --format=json`,
  );
  await command(visit, "reader", `latest ${EVENTS} --key=ann --key=nobody --format=json`);
  const stale = `produce ${EVENTS} --key=ann --message=late --unchanged-since=0`;
  await command(visit, "writer", stale, { fails: true });

  const table = `name,visit\n${["ann", "di", "bob", "gus", "ann"].map((name) => `${name},${server}\n`).join("")}`;
  await command(visit, "writer", `produce ${KEYED} --key-column=name`, { input: table });
  await command(visit, "reader", `consume ${KEYED} ${ALL_RECORDS}`, {
    arrange: (records) => records.toSorted((a, b) => a.partition - b.partition),
  });

  // A last line without a line feed could become a batch of its own.
  await command(visit, "writer", `produce ${BULK}`, { input: "0123456789".replace(/./g, "$&\n") });
  await command(visit, "reader", `consume ${BULK} --offset=-10`);

  if (visit.isOpen)
    return await command(visit, "reader", `consume ${PREFIX}missing`, { fails: true });
  await command(visit, "reader", `produce ${EVENTS} --message=refused`, { fails: true });
  await command(visit, "stranger", `consume ${EVENTS}`, { fails: true });
}

export async function useQueue(visit: Visit): Promise<void> {
  const queue = `${JOBS} ${GROUP}`;
  const status = { varying: ["activity", "activeMembers"] };
  const failing = `0-${3 * visit.server + 1}`;
  if (visit.server === 0) {
    await command(visit, "owner", `queue create ${queue}`);
    await command(visit, "owner", `queue update ${queue} ${NEW_DEFAULTS}`);
  }
  const input = "ann=first\nbob=bad\nann=second\n";
  await command(visit, "writer", `produce ${JOBS} --key-separator==`, { input });
  const script = `read -r value; echo "$PROGLOG_JOB $PROGLOG_KEY $PROGLOG_ATTEMPT $value"; [ "$value" != bad ] || exit 9`;
  await command(visit, "worker", `consume ${JOBS} --group=${GROUP} --dead-letter-on=9 --exec`, {
    more: [script],
    // Only the jobs of one key have an order.
    arrange: (lines) => Object.groupBy(lines, (line) => line.split(" ")[1]),
    fails: true,
  });
  const get = `queue get ${queue} ${JSON_OUTPUT}`;
  // After a change of the leader, the number of workers is unknown for 10 seconds.
  await command(visit, "worker", get, { ...status, until: /"workers":/ });
  await command(visit, "operator", `job cancel ${queue} ${failing} --yes ${JSON_OUTPUT}`);
}

/** @param oldLog the directory of a topic that the release has written */
export async function useBackups(visit: Visit, oldLog: string): Promise<void> {
  const copy = `${PREFIX}cli-copy-${visit.server}`;
  const varying = ["uploadedBytes", "restoredBytes", "checksum"];
  await command(visit, "operator", `backup archive ${EVENTS} ${JSON_OUTPUT}`, { varying });
  const restore = `restore archive ${EVENTS} --as=${copy} ${JSON_OUTPUT}`;
  await command(visit, "owner", restore, { varying });
  await command(visit, "writer", "log import", { more: [oldLog, copy] });
  await command(visit, "reader", `consume ${copy} ${ALL_RECORDS}`);
}

/** The cluster must have settled. A busy machine causes warnings, so their number and their text are not compared. */
export async function useMonitoring(visit: Visit): Promise<void> {
  await command(visit, "monitor", `cluster status ${JSON_OUTPUT}`, {
    varying: ["featureLevel", "problems"],
  });
  await command(visit, "monitor", `doctor ${JSON_OUTPUT}`, {
    more: [visit.url],
    varying: ["severity", "what"],
    arrange: (findings) =>
      ["servers", "replicas", "versions", "clocks", "certificates"].map((name) =>
        findings.find(({ check }) => check === name),
      ),
  });
}
