import { describeAllVerified, describeCut, MISSING_RETENTION } from "../../base/archive-status.ts";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { describeTolerance } from "../../base/failure-tolerance.ts";
import { partitionName } from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import { HOST_PORT } from "../../base/setting-types.ts";
import { printHostPort } from "../../base/text.ts";
import {
  type GetStatusResponse,
  GetStatusResponseSchema,
  ProblemKind,
  RebalanceResponseSchema,
  ReplicaRole,
  type Server,
  ServerHealth,
  ServerSchema,
  ServerState,
  TransferLeadershipResponseSchema,
} from "../../gen/proglog/v1/cluster_service_pb.ts";
import type { LeaderHint } from "../../gen/proglog/v1/record_pb.ts";
import { SystemClock, SystemRandom } from "../../platform/runtime.ts";
import {
  type Command,
  type CommandInput,
  flag,
  OUTPUT_FLAG,
  readValue,
  YES_FLAG,
} from "../command.ts";
import type { CommandContext } from "../context.ts";
import { checkPartition, readPartition } from "../partitions.ts";
import { columns, plural, protoJson, protoLines, table } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import { checkRestart } from "../status/restart-check.ts";
import { printTime } from "../time.ts";
import { PROBE_VARIABLE } from "./relay.ts";

/** The catalogue, of which every member has a replica. */
const CLUSTER_TOPIC = "_cluster";

/** Between two checks whether a drained server is empty. */
const LOOK_MS = 500;

/** Fewer characters of an id are not taken for its beginning. */
const PREFIX_LENGTH_MIN = 4;

const SERVER_ARGUMENT = {
  name: "SERVER",
  help: "The server's ID, a prefix of its ID, or its address.",
};

const PARTITION_FLAG = flag(
  "--partition N",
  "The partition, which is required if the topic is partitioned.",
);

const SECRET_BYTES = 32;

export const CLUSTER_COMMANDS: readonly Command[] = [
  serverCommand({
    words: ["cluster", "status"],
    isForUpgrade: true,
    summary: "Show the status of the cluster and any problems.",
    examples: {
      "proglog cluster status": "Show the cluster, its servers and any problems.",
      "proglog cluster status --check":
        "Check whether it is safe to restart a server. Scripts can test the exit code.",
      "proglog cluster status --check --restart 7f3a":
        "Check whether it is safe to restart this particular server.",
      "proglog cluster status -o json | jq .topicsLeaderless":
        "Print the number of topics that have no leader and cannot accept appends.",
    },
    flags: [
      flag(
        "--check",
        "Check whether it is safe to restart a server. Exit with code 0 if it is, and 4 if it is not.",
      ),
      flag(
        "--restart SERVER",
        "With --check, the server to restart: its ID, a prefix of its ID, or its address. Default: any server.",
      ),
      flag(
        "--allow-interruption",
        "With --check, accept that topics with a single voter are unavailable during the restart.",
      ),
      OUTPUT_FLAG,
    ],
    details: [
      "The server that receives the request collects the status of all the others. A server is up when it can reach the others and they can reach it.",
      "--check also exits with code 4 while a server keeps records that the other servers have lost. It names their topics and offsets.",
      "--check also exits with code 4 while another server is building a key index, because reads by key and conditional appends would wait for it.",
      "--check also exits with code 4 if a server of another cluster has taken the address of a member. A member without --join is only a warning.",
      "A topic with a replication factor of 1 or 2 has a single voter, and is unavailable while that server restarts. --check lists such topics and exits with code 4. In a cluster of one or two servers, every topic has a single voter, so --check lists them but exits with code 0.",
    ],
    async call(server, input, context) {
      const named = input.value("restart");
      const allowsInterruption = input.has("allow-interruption");
      if (!input.has("check") && (named !== undefined || allowsInterruption)) {
        throw new UsageError("--restart and --allow-interruption need --check");
      }
      const answer = await server.cluster.getStatus({});
      const json = protoJson(GetStatusResponseSchema, answer);
      if (input.has("check")) {
        const servers = await server.listServers();
        const serverId = named === undefined ? undefined : await serverIdOf(server, named);
        if (serverId !== undefined && !servers.some(({ id }) => id === serverId)) {
          throw noSuchServer(`"${named}"`);
        }
        const replicas = await server.listReplicas({});
        const status = statusForRestart(answer, serverId);
        const question = { status, servers, replicas, serverId, allowsInterruption };
        const { isRefused, text } = checkRestart(question);
        if (isRefused) context.exitCode = EXIT.refused;
        context.print(json, text);
        return;
      }
      const problems = answer.problems.map(({ message }) => message);
      const servers = context.isJson ? [] : await server.listServers(true);
      const parts = [
        columns(describeStatus(answer, levelKnownToAll(servers))),
        serverTable(servers, answer.leader?.serverId),
        ...(problems.length > 0 ? [`${["PROBLEMS", ...problems].join("\n  ")}\n`] : []),
      ];
      context.print(json, parts.join("\n"));
    },
  }),
  serverCommand({
    words: ["cluster", "servers"],
    isForUpgrade: true,
    summary: "List the servers of the cluster.",
    examples: {
      "proglog cluster servers": "List all servers, sorted by ID.",
      "proglog cluster servers -o json": "Print one JSON object per server.",
    },
    flags: [OUTPUT_FLAG],
    async call(server, _input, context) {
      const servers = await server.listServers(!context.isJson);
      const status = context.isJson ? undefined : await server.cluster.getStatus({});
      context.print(
        protoLines(ServerSchema, servers),
        serverTable(servers, status?.leader?.serverId),
      );
    },
  }),
  serverCommand({
    words: ["cluster", "add"],
    summary: "Add a server that is waiting to join the cluster.",
    examples: {
      "proglog cluster add 10.0.0.7:8400": "Add a server that was started with --join.",
      "proglog cluster add node-4.example.com:8400 -o json": "Add a server and print it as JSON.",
    },
    arguments: [{ name: "ADDRESS", help: "Address of the server, as HOST:PORT." }],
    flags: [OUTPUT_FLAG],
    details: [
      "You rarely need this command. A server started with --join asks to be added as soon as it reaches a member of the cluster.",
    ],
    async call({ cluster }, input, context) {
      const address = printHostPort(readValue(input.argument("ADDRESS"), "ADDRESS", HOST_PORT));
      const { server } = await cluster.addServer({ address });
      context.say(`Added server ${server?.id} at ${server?.address || address}`);
      context.print(protoJson(ServerSchema, server));
    },
  }),
  serverCommand({
    words: ["cluster", "drain"],
    isForUpgrade: true,
    summary: "Move all replicas and leaders off a server.",
    examples: {
      "proglog cluster drain 7f3a": "Start draining the server in the background.",
      "proglog cluster drain 7f3a --wait":
        "Wait until the server is empty. You can then decommission it with `proglog cluster remove 7f3a`.",
    },
    arguments: [SERVER_ARGUMENT],
    flags: [flag("--wait", "Wait until the server has no replicas left."), OUTPUT_FLAG],
    details: [
      "A drained server remains a member of the cluster and still serves requests. To allow replicas on it again, run `cluster undrain`.",
    ],
    async call(server, input, context) {
      const drained = await setState(server, input, ServerState.DRAINING);
      const id = drained?.id ?? "";
      const held = await countHeld(server, id);
      context.say(`Draining server ${id}: ${countOf(held)} to move`);
      if (input.has("wait") && held > 0) {
        await waitUntilEmpty(server, id, held, context);
        context.say(`Drained server ${id}`);
      }
      context.print(protoJson(ServerSchema, drained));
    },
  }),
  serverCommand({
    words: ["cluster", "undrain"],
    isForUpgrade: true,
    summary: "Allow replicas on a drained server again.",
    examples: {
      "proglog cluster undrain 7f3a": "Allow new replicas on the server 7f3a.",
      "proglog cluster undrain 10.0.0.7:8400": "Select the server by its address.",
    },
    arguments: [SERVER_ARGUMENT],
    flags: [OUTPUT_FLAG],
    details: [
      "Replicas that were moved away do not return automatically. To move replicas back, run `cluster rebalance`.",
    ],
    async call(server, input, context) {
      const changed = await setState(server, input, ServerState.ACTIVE);
      context.say(`Server ${changed?.id} can hold replicas again`);
      context.print(protoJson(ServerSchema, changed));
    },
  }),
  serverCommand({
    words: ["cluster", "remove"],
    isForUpgrade: true,
    summary: "Permanently remove a server from the cluster.",
    examples: {
      "proglog cluster remove 7f3a": "Remove a drained server, after confirmation.",
      "proglog cluster remove 7f3a --force --yes":
        "Remove a server that is permanently lost. Its topics get new replicas on other servers.",
    },
    arguments: [SERVER_ARGUMENT],
    flags: [
      flag(
        "--force",
        "Remove the server even though it has replicas. Use this only if it is permanently lost.",
      ),
      YES_FLAG,
    ],
    details: [
      "A removed server's ID can never rejoin the cluster. To reuse the machine, join it with an empty data directory. Keep the old one until `proglog cluster status --check` passes.",
    ],
    async call(server, input, context) {
      const serverId = await serverIdOf(server, input.argument("SERVER"));
      const held = await countHeld(server, serverId);
      const what = `Permanently remove server ${serverId}, which holds ${countOf(held)}`;
      await context.confirm(what, input.has("yes"));
      const request = { serverId, force: input.has("force") };
      await server.cluster.removeServer(request);
      context.say(`Removed server ${serverId}`);
    },
  }),
  serverCommand({
    words: ["cluster", "transfer"],
    isForUpgrade: true,
    summary: "Transfer the leadership of a topic to another server.",
    examples: {
      "proglog cluster transfer orders": "Transfer leadership to the most up-to-date voter.",
      "proglog cluster transfer _cluster 7f3a":
        "Make the server 7f3a the leader of the cluster metadata.",
    },
    arguments: [
      { name: "TOPIC", help: "Name of the topic, or _cluster for the cluster metadata." },
      {
        name: "SERVER",
        help: "The new leader's ID, a prefix of its ID, or its address. Default: the most up-to-date voter.",
        isOptional: true,
      },
    ],
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    async call(server, input, context) {
      const topic = await readAddress(server, input);
      const wanted = input.optionalArgument("SERVER");
      const serverId = wanted === undefined ? "" : await serverIdOf(server, wanted);
      const answer = await server.cluster.transferLeadership({ topic, serverId });
      context.say(`Server ${answer.leader?.serverId} leads topic ${topic}`);
      context.print(protoJson(TransferLeadershipResponseSchema, answer));
    },
  }),
  serverCommand({
    words: ["cluster", "move"],
    summary: "Move a topic's replica from one server to another.",
    examples: {
      "proglog cluster move orders 7f3a 91c2": "Move the replica from server 7f3a to server 91c2.",
      "proglog cluster move orders 10.0.0.7:8400 10.0.0.8:8400":
        "Select the servers by their addresses.",
    },
    arguments: [
      { name: "TOPIC", help: "Topic whose replica to move." },
      { name: "FROM", help: "Server that has the replica now." },
      { name: "TO", help: "Server that will receive the replica." },
    ],
    flags: [PARTITION_FLAG],
    details: [
      "The move continues in the background, and the old replica is kept until the new one has caught up. To see its progress, run `topic describe`.",
    ],
    async call(server, input, context) {
      const topic = await readAddress(server, input);
      const sourceServerId = await serverIdOf(server, input.argument("FROM"));
      const targetServerId = await serverIdOf(server, input.argument("TO"));
      const request = { topic, sourceServerId, targetServerId };
      await server.cluster.moveReplica(request);
      context.say(`Moving topic ${topic} from ${sourceServerId} to ${targetServerId}`);
    },
  }),
  serverCommand({
    words: ["cluster", "rebalance"],
    summary: "Spread replicas and leaders evenly over the servers.",
    examples: {
      "proglog cluster rebalance --dry-run": "Show the planned moves.",
      "proglog cluster rebalance": "Start rebalancing in the background.",
    },
    flags: [flag("--dry-run", "Show the planned moves without making them."), OUTPUT_FLAG],
    async call({ cluster }, input, context) {
      const validateOnly = input.has("dry-run");
      const plan = await cluster.rebalance({ validateOnly });
      const rows = [
        ...plan.moves.map((one) => [one.topic, "replica", one.sourceServerId, one.targetServerId]),
        ...plan.transfers.map((one) => [one.topic, "leader", undefined, one.serverId]),
      ];
      const text = rows.length === 0 ? "" : table(["TOPIC", "WHAT", "FROM", "TO"], rows);
      context.print(protoJson(RebalanceResponseSchema, plan), text);
      const leaders = plural(plan.transfers.length, "leader");
      const what = `${countOf(plan.moves.length)} and ${leaders}`;
      context.say(`${validateOnly ? "Would move" : "Moving"} ${what}`);
    },
  }),
  serverCommand({
    words: ["cluster", "upgrade"],
    isForUpgrade: true,
    summary: "Finalize an upgrade by enabling formats that older versions cannot read.",
    examples: {
      "proglog cluster upgrade":
        "Finalize the upgrade once every server runs the new version, after confirmation.",
      "proglog cluster upgrade --yes": "Finalize it without a prompt.",
    },
    flags: [YES_FLAG],
    details: [
      "This command raises the cluster's feature level to the highest level that all servers support. Until you run it, you can roll any server back to the previous version. Afterwards, you cannot.",
    ],
    async call(server, input, context) {
      const { cluster } = server;
      const { featureLevel: current } = await cluster.getStatus({});
      const servers = await server.listServers();
      const known = levelKnownToAll(servers);
      if (known <= current) {
        if (servers.every(({ featureLevel }) => featureLevel <= known)) {
          context.say(
            `The cluster is already at feature level ${current}, the highest that its servers support`,
          );
          return;
        }
        const older = servers.filter(({ featureLevel }) => featureLevel === known);
        const rest = older.map(({ id, version }) => `${id} (${version})`).join(", ");
        throw new CommandError(
          `Cannot raise the feature level from ${current}: run the new version on ${rest} first`,
          { exitCode: EXIT.refused },
        );
      }
      const what = `Raise the feature level from ${current} to ${known}, which prevents rolling back to an older version`;
      await context.confirm(what, input.has("yes"));
      const answer = await cluster.raiseFeatureLevel({ featureLevel: known });
      context.say(`Raised the feature level to ${answer.featureLevel}`);
    },
  }),
  {
    words: ["cluster", "secret"],
    summary: "Generate and print a secret that servers use to authenticate each other.",
    examples: {
      "proglog cluster secret > cluster.secret":
        "Save the secret to a file. Copy the file to every server, and keep it private.",
      "proglog cluster secret >> cluster.secret":
        "Append a second secret for rotation. Servers accept both until the new one replaces the first.",
    },
    arguments: [],
    flags: [],
    async run(_input, context) {
      const bytes = new SystemRandom().bytes(SECRET_BYTES);
      context.stdout.appendLine(Buffer.from(bytes).toString("base64url"));
    },
  },
];

/**
 * The id of the server that the user means: by its id, the beginning of it, or its address. Other text is taken for
 * an id, which the server then checks.
 *
 * @throws {UsageError} when it fits several
 * @throws {CommandError} when it is an address that no member has
 */
async function serverIdOf(connection: ServerConnection, text: string): Promise<string> {
  const servers = await connection.listServers();
  const exact = servers.filter(
    ({ id, address }) => id === text || (address !== "" && address === text),
  );
  const begun =
    text.length < PREFIX_LENGTH_MIN ? [] : servers.filter(({ id }) => id.startsWith(text));
  const found = exact.length > 0 ? exact : begun;
  const [first, second] = found;
  if (first === undefined) {
    if (!text.includes(":")) return text;
    throw noSuchServer(`at ${text}`);
  }
  if (second === undefined) return first.id;
  const ids = found.map(({ id }) => id).join(", ");
  throw new UsageError(`Cannot identify the server: "${text}" matches ${ids}`);
}

/** The name of the topic or partition. It asks for no status, which a partition in need of repair may not give. */
async function readAddress(server: ServerConnection, input: CommandInput): Promise<string> {
  const { topic, partition } = readPartition(input, input.argument("TOPIC"));
  if (partition === undefined) return topic;
  const names = new Set((await server.listReplicas({ topic })).map((replica) => replica.topic));
  if (names.size > 0) checkPartition(topic, { partitionCount: names.size }, partition);
  return names.size > 1 ? partitionName(topic, partition) : topic;
}

function noSuchServer(which: string): CommandError {
  return new CommandError(
    `There is no server ${which}\nTo list the servers, run \`proglog cluster servers\`.`,
    { exitCode: EXIT.notFound },
  );
}

async function setState(
  connection: ServerConnection,
  input: CommandInput,
  state: ServerState,
): Promise<Server | undefined> {
  const id = await serverIdOf(connection, input.argument("SERVER"));
  const { server } = await connection.cluster.updateServer({ server: { id, state } });
  return server;
}

async function waitUntilEmpty(
  connection: ServerConnection,
  serverId: string,
  count: number,
  context: CommandContext,
): Promise<void> {
  const clock = new SystemClock();
  let left = count;
  const endProgress = context.showProgress("none", () => `${countOf(left)} left`);
  try {
    while (left > 0) {
      await pause(clock, LOOK_MS, context.interrupted);
      left = await countHeld(connection, serverId);
    }
  } finally {
    endProgress();
  }
}

/** How many replicas of topics a server holds, without that of the catalogue. */
async function countHeld(connection: ServerConnection, serverId: string): Promise<number> {
  const replicas = await connection.listReplicas({ serverId });
  return replicas.filter(({ topic }) => topic !== CLUSTER_TOPIC).length;
}

function countOf(replicas: number): string {
  return plural(replicas, "replica");
}

/** Highest feature level that each of the members knows; 0 without members. */
function levelKnownToAll(servers: readonly Server[]): number {
  const levels = servers.map(({ featureLevel }) => featureLevel);
  return levels.length === 0 ? 0 : Math.min(...levels);
}

function describeStatus(
  answer: GetStatusResponse,
  levelKnown: number,
): readonly (readonly string[])[] {
  const { leader, serversDown, topicsLeaderless, topicsUnderReplicated, featureLevel } = answer;
  const { topics, partitions, partitionsLeaderless, partitionsUnderReplicated } = answer;
  const counts = (all: number, leaderless: number, underReplicated: number) =>
    [
      `${all}`,
      ...(leaderless > 0 ? [`${leaderless} without a leader`] : []),
      ...(underReplicated > 0 ? [`${underReplicated} with too few replicas`] : []),
    ].join(", ");
  const canRaise = levelKnown > featureLevel;
  const hint = canRaise ? `; all servers support ${levelKnown}, run proglog cluster upgrade` : "";
  return [
    ["cluster", answer.clusterId === "" ? "none yet" : answer.clusterId],
    ["answered by", answer.serverId],
    ["leader", printLeader(leader)],
    ["servers", `${answer.servers}${serversDown === 0 ? "" : `, ${serversDown} down`}`],
    ...(partitions > topics
      ? [
          ["topics", `${topics}`],
          ["partitions", counts(partitions, partitionsLeaderless, partitionsUnderReplicated)],
        ]
      : [["topics", counts(topics, topicsLeaderless, topicsUnderReplicated)]]),
    ["can lose", describeTolerance(answer.failureTolerance)],
    ["feature level", `${featureLevel}${hint}`],
    ...answer.keyIndexBuilds.map(({ topic, serverId, remainingRecords }) => [
      "indexing keys",
      `${topic} on ${serverId}, ${plural(Number(remainingRecords), "record")} left`,
    ]),
    ...(answer.archive === undefined
      ? []
      : [
          ["archive verified", describeAllVerified(answer.archive, (us) => printTime(Number(us)))],
          ["consistent cut", describeCut(answer.archive.cut, (us) => printTime(Number(us)))],
        ]),
    ...(answer.archive?.retentionMissing
      ? [["archive expiry", `${MISSING_RETENTION.text}. ${MISSING_RETENTION.fix}`]]
      : []),
  ];
}

function serverTable(servers: readonly Server[], leaderId: string | undefined): string {
  const rows = servers.map(({ id, address, zone, state, health, disk, version }) => [
    id,
    address,
    zone || undefined,
    `${state === ServerState.DRAINING ? "draining" : "active"}${id === leaderId ? ", leads" : ""}`,
    `${printHealth(health)}${disk?.isFull === true ? ", disk full" : ""}`,
    version,
  ]);
  return table(["SERVER", "ADDRESS", "ZONE", "STATE", "HEALTH", "VERSION"], rows);
}

export function printHealth(health: ServerHealth): string {
  if (health === ServerHealth.UP) return "up";
  return health === ServerHealth.DOWN ? "down" : "unknown";
}

export function printRole(role: ReplicaRole): string {
  if (role === ReplicaRole.LEADER) return "leader";
  return role === ReplicaRole.VOTER ? "voter" : "learner";
}

const TIMEOUT_MS = 5_000;
const DEFAULT_ADDRESS = "127.0.0.1:8400";

/** Asks one server for its readiness page, as a probe does: a container has no shell and no curl for that. */
export const healthCommand: Command = {
  words: ["health"],
  summary: "Check whether a server or a relay is ready, for example as a container health check.",
  examples: {
    "proglog health": "Check the server on this machine.",
    "proglog health 127.0.0.1:8401":
      "Check a server through its --probe-listen address, which does not use TLS.",
    "proglog health 'http://127.0.0.1:8401/readyz?restart'":
      "Also check whether the cluster can tolerate the restart of a server.",
  },
  arguments: [
    {
      name: "HOST:PORT",
      help: `An address that serves /readyz without TLS, or the full URL. Default: PROGLOG_PROBE_LISTEN if it is set, otherwise ${DEFAULT_ADDRESS}.`,
      isOptional: true,
    },
  ],
  flags: [],
  details: [
    "This command ignores PROGLOG_SERVER, so that a server that is down cannot appear ready because another one responded. To query the servers in PROGLOG_SERVER, use `proglog cluster status`.",
    `If no server responds at the default address, it checks the relay at ${PROBE_VARIABLE}. The container image sets both variables.`,
  ],
  async run(input, { env, stdout }) {
    const given = input.optionalArgument("HOST:PORT");
    const url = urlOf(given ?? (env["PROGLOG_PROBE_LISTEN"] || DEFAULT_ADDRESS));
    const relay = given === undefined ? env[PROBE_VARIABLE] : undefined;
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    let subject = "server";
    // A server that hangs uses up the time, so that a relay beside it cannot respond in its place.
    const askRelay = (cause: unknown) => {
      if (!relay) throw cause;
      subject = "relay";
      return fetch(urlOf(relay), { signal });
    };
    const response = await fetch(url, { signal })
      .catch(askRelay)
      .catch((cause: unknown) => {
        const isOther = given === undefined && (env["PROGLOG_SERVER"] ?? "") !== "";
        const hint = isOther
          ? " This command ignores PROGLOG_SERVER; to query that server, use proglog cluster status"
          : "";
        throw new CommandError(
          `No response from ${url}${relay ? ` or a relay at ${relay}` : ""}. Check that the server is running and that this is its --probe-listen address.${hint}`,
          { exitCode: EXIT.unavailable, cause },
        );
      });
    const text = await response.text();
    if (response.ok) return stdout.appendText(text);
    const message = `The ${subject} is not ready: ${text.trim()}`;
    throw new CommandError(message, { exitCode: EXIT.unavailable });
  },
};

/** @throws {UsageError} for what is no address, or needs TLS */
function urlOf(address: string): string {
  if (address.includes("@"))
    throw new UsageError("Cannot use an address with credentials: health checks need none");
  if (/^https:/i.test(address)) {
    throw new UsageError(
      `Cannot check ${address}: this command does not use TLS. Specify the HOST:PORT of --probe-listen, or run proglog cluster status --server ${address}`,
    );
  }
  const place = address.replace(/^http:\/\//i, "").replace(/\/$/, "");
  const url = /\/readyz(?:\?|$)/.test(place) ? `http://${place}` : `http://${place}/readyz`;
  if (place !== "" && URL.canParse(url)) return url;
  throw new UsageError(`Cannot read "${address}" as an address: expected HOST:PORT`);
}

/**
 * Only a restart ends a quarantine, so no quarantine blocks the restart of a server that has one. A slow disk and a
 * missing key index block only the restart of other servers.
 */
function statusForRestart(
  status: GetStatusResponse,
  serverId: string | undefined,
): GetStatusResponse {
  const quarantines = status.problems.filter(
    ({ kind }) => kind === ProblemKind.REPLICAS_QUARANTINED,
  );
  const own = status.problems.filter((problem) => problem.serverId === serverId);
  const harmless = own.filter(
    ({ kind }) => kind === ProblemKind.DISK_SLOW || kind === ProblemKind.KEY_INDEX_MISSING,
  );
  if (own.some((problem) => quarantines.includes(problem))) harmless.push(...quarantines);
  const problems = status.problems.map((problem) =>
    harmless.includes(problem) ? { ...problem, blocksRestart: false } : problem,
  );
  return { ...status, problems };
}

/** A client of the external listener gets no address for a server that has no such listener. */
export function printLeader(leader: LeaderHint | undefined): string {
  if (leader === undefined) return "none";
  return leader.address === "" ? leader.serverId : `${leader.serverId} at ${leader.address}`;
}
