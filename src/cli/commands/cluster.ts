import { pause } from "../../base/pause.ts";
import { printHostPort } from "../../base/text.ts";
import {
  type GetStatusResponse,
  GetStatusResponseSchema,
  RebalanceResponseSchema,
  ReplicaRole,
  type Server,
  ServerHealth,
  ServerSchema,
  ServerState,
  TransferLeadershipResponseSchema,
} from "../../gen/proglog/v1/cluster_service_pb.ts";
import { SystemClock, SystemRandom } from "../../platform/runtime.ts";
import { HOST_PORT } from "../../server/setting-types.ts";
import {
  type Command,
  type CommandInput,
  flag,
  OUTPUT_FLAG,
  readValue,
  YES_FLAG,
} from "../command.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, EXIT, UsageError } from "../errors.ts";
import { checkRestart } from "../restart-check.ts";
import { columns, protoJson, protoLines, table } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";

/** The catalogue, of which every member has a replica. */
const CLUSTER_TOPIC = "_cluster";

/** Between two checks whether a drained server is empty. */
const LOOK_MS = 500;

/** Fewer characters of an id are not taken for its beginning. */
const PREFIX_LENGTH_MIN = 4;

const SERVER_ARGUMENT = {
  name: "SERVER",
  help: "Its id, the beginning of the id, or its address.",
};

const SECRET_BYTES = 32;

export const CLUSTER_COMMANDS: readonly Command[] = [
  serverCommand({
    words: ["cluster", "status"],
    summary: "Show the status of the cluster, and its problems.",
    examples: {
      "proglog cluster status": "For people, with the servers.",
      "proglog cluster status --check":
        "May the next server be restarted? The exit code says it, for scripts.",
      "proglog cluster status --check --restart 7f3a": "The same question for this server alone.",
      "proglog cluster status -o json | jq .topicsLeaderless":
        "For programs: topics to which nothing can be produced.",
    },
    flags: [
      flag(
        "--check",
        "Say whether the next server may be restarted: exit with 0 when it may, with 4 when not.",
      ),
      flag(
        "--restart SERVER",
        "With --check: the server to restart, by its id, the beginning of the id, or its address. Default: any server.",
      ),
      flag(
        "--allow-interruption",
        "With --check: accept that topics with a single voter stop until their server is back.",
      ),
      OUTPUT_FLAG,
    ],
    details: [
      "The server that answers asks all others how they are. A server is up when it reaches the " +
        "others and they reach it.",
      "A topic with a replication factor of 1 or 2 has a single voter, and stops while that server restarts. " +
        "--check names such topics and exits with 4. In a cluster of one or two servers, where every topic has a " +
        "single voter, it names them and exits with 0.",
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
        const question = { status: answer, servers, replicas, serverId, allowsInterruption };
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
    summary: "List the servers of the cluster.",
    examples: {
      "proglog cluster servers": "All of them, by id.",
      "proglog cluster servers -o json": "An object a line.",
    },
    flags: [OUTPUT_FLAG],
    async call(server, _input, context) {
      const servers = await server.listServers();
      const status = context.isJson ? undefined : await server.cluster.getStatus({});
      context.print(
        protoLines(ServerSchema, servers),
        serverTable(servers, status?.leader?.serverId),
      );
    },
  }),
  serverCommand({
    words: ["cluster", "add"],
    summary: "Add a server that waits to join the cluster.",
    examples: {
      "proglog cluster add 10.0.0.7:8400": "It runs with --join and waits.",
      "proglog cluster add node-4.example.com:8400 -o json": "For programs.",
    },
    arguments: [{ name: "ADDRESS", help: "Where it listens, HOST:PORT." }],
    flags: [OUTPUT_FLAG],
    details: ["Rarely needed: a server that runs with --join and reaches a member asks by itself."],
    async call({ cluster }, input, context) {
      const address = printHostPort(readValue(input.argument("ADDRESS"), "ADDRESS", HOST_PORT));
      const { server } = await cluster.addServer({ address });
      context.say(`Added server ${server?.id} at ${server?.address}`);
      context.print(protoJson(ServerSchema, server));
    },
  }),
  serverCommand({
    words: ["cluster", "drain"],
    summary: "Move all replicas and leaderships away from a server.",
    examples: {
      "proglog cluster drain 7f3a": "Begin; it goes on by itself.",
      "proglog cluster drain 7f3a --wait":
        "Until it is empty: then `proglog cluster remove 7f3a` decommissions it.",
    },
    arguments: [SERVER_ARGUMENT],
    flags: [flag("--wait", "Wait until nothing is left on it."), OUTPUT_FLAG],
    details: ["It stays a member and serves calls. `cluster undrain` lets it hold replicas again."],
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
    summary: "Allow replicas on a drained server again.",
    examples: {
      "proglog cluster undrain 7f3a": "New replicas may go there again.",
      "proglog cluster undrain 10.0.0.7:8400": "The server at that address.",
    },
    arguments: [SERVER_ARGUMENT],
    flags: [OUTPUT_FLAG],
    details: ["What was moved away does not come back by itself: see `cluster rebalance`."],
    async call(server, input, context) {
      const changed = await setState(server, input, ServerState.ACTIVE);
      context.say(`Server ${changed?.id} holds replicas again`);
      context.print(protoJson(ServerSchema, changed));
    },
  }),
  serverCommand({
    words: ["cluster", "remove"],
    summary: "Remove a server from the cluster for good.",
    examples: {
      "proglog cluster remove 7f3a": "One that holds nothing any more. Asks first.",
      "proglog cluster remove 7f3a --force --yes":
        "One that is lost; its topics get new replicas elsewhere.",
    },
    arguments: [SERVER_ARGUMENT],
    flags: [flag("--force", "Remove it although it holds replicas, because it is lost."), YES_FLAG],
    details: [
      "Its id never comes back. To bring the machine back, let it join with an empty data folder.",
    ],
    async call(server, input, context) {
      const serverId = await serverIdOf(server, input.argument("SERVER"));
      const held = await countHeld(server, serverId);
      const what = `Remove server ${serverId}, which holds ${countOf(held)}, for good`;
      await context.confirm(what, input.has("yes"));
      const request = { serverId, force: input.has("force") };
      await server.cluster.removeServer(request);
      context.say(`Removed server ${serverId}`);
    },
  }),
  serverCommand({
    words: ["cluster", "transfer"],
    summary: "Hand the leadership of a topic to another server.",
    examples: {
      "proglog cluster transfer orders": "To the voter that is furthest.",
      "proglog cluster transfer _cluster 7f3a": "Of the cluster itself, to this one.",
    },
    arguments: [
      { name: "TOPIC", help: "Topic, or _cluster." },
      {
        name: "SERVER",
        help: "Its id, the beginning of the id, or its address. Absent: whoever is furthest.",
        isOptional: true,
      },
    ],
    flags: [OUTPUT_FLAG],
    async call(server, input, context) {
      const topic = input.argument("TOPIC");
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
      "proglog cluster move orders 7f3a 91c2": "From 7f3a to 91c2.",
      "proglog cluster move orders 10.0.0.7:8400 10.0.0.8:8400": "The servers by their addresses.",
    },
    arguments: [
      { name: "TOPIC", help: "Topic to move." },
      { name: "FROM", help: "Server that holds it." },
      { name: "TO", help: "Server that shall hold it." },
    ],
    details: [
      "It goes on by itself: the old replica stays until the new one has caught up. `topic describe` " +
        "shows how far it is.",
    ],
    async call(server, input, context) {
      const topic = input.argument("TOPIC");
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
      "proglog cluster rebalance --dry-run": "Only say what would be moved.",
      "proglog cluster rebalance": "Begin; it goes on by itself.",
    },
    flags: [flag("--dry-run", "Only say what would be moved."), OUTPUT_FLAG],
    async call({ cluster }, input, context) {
      const validateOnly = input.has("dry-run");
      const plan = await cluster.rebalance({ validateOnly });
      const rows = [
        ...plan.moves.map((one) => [one.topic, "replica", one.sourceServerId, one.targetServerId]),
        ...plan.transfers.map((one) => [one.topic, "leader", undefined, one.serverId]),
      ];
      const text = rows.length === 0 ? "" : table(["TOPIC", "WHAT", "FROM", "TO"], rows);
      context.print(protoJson(RebalanceResponseSchema, plan), text);
      const leaders = plan.transfers.length === 1 ? "1 leader" : `${plan.transfers.length} leaders`;
      const what = `${countOf(plan.moves.length)} and ${leaders}`;
      context.say(`${validateOnly ? "Would move" : "Moving"} ${what}`);
    },
  }),
  serverCommand({
    words: ["cluster", "upgrade"],
    summary: "Finish an upgrade: allow formats that older versions cannot read.",
    examples: {
      "proglog cluster upgrade": "When all servers run the new version. Asks first.",
      "proglog cluster upgrade --yes": "For programs.",
    },
    flags: [YES_FLAG],
    details: [
      "It raises the cluster's feature level to the highest that all servers know. Until then each " +
        "server can go back to the version before; afterwards none can.",
    ],
    async call(server, input, context) {
      const { cluster } = server;
      const { featureLevel: current } = await cluster.getStatus({});
      const servers = await server.listServers();
      const known = levelKnownToAll(servers);
      if (known <= current) {
        if (servers.every(({ featureLevel }) => featureLevel <= known)) {
          context.say(`Feature level ${current} is in force, the highest that the servers know`);
          return;
        }
        const older = servers.filter(({ featureLevel }) => featureLevel === known);
        const rest = older.map(({ id, version }) => `${id} (${version})`).join(", ");
        throw new CommandError(
          `Cannot raise the feature level from ${current}: run the new version on ${rest} first`,
          { exitCode: EXIT.refused },
        );
      }
      const what = `Raise the feature level from ${current} to ${known}, so that no server can go back to an older version`;
      await context.confirm(what, input.has("yes"));
      const answer = await cluster.raiseFeatureLevel({ featureLevel: known });
      context.say(`Raised the feature level to ${answer.featureLevel}`);
    },
  }),
  {
    words: ["cluster", "secret"],
    summary: "Make a secret by which servers authenticate each other, and print it.",
    examples: {
      "proglog cluster secret > cluster.secret":
        "Into a file, which goes to every server and to nobody else.",
      "proglog cluster secret >> cluster.secret":
        "Another one behind it: it is accepted too, until it takes the first one's place.",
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
  const exact = servers.filter(({ id, address }) => id === text || address === text);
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
  throw new UsageError(`Cannot tell which server "${text}" is: it fits ${ids}`);
}

function noSuchServer(which: string): CommandError {
  return new CommandError(
    `There is no server ${which}\nList the members: \`proglog cluster servers\`.`,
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
  return replicas === 1 ? "1 replica" : `${replicas} replicas`;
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
  const topics = [
    `${answer.topics}`,
    ...(topicsLeaderless > 0 ? [`${topicsLeaderless} without a leader`] : []),
    ...(topicsUnderReplicated > 0 ? [`${topicsUnderReplicated} with too few replicas`] : []),
  ];
  const canRaise = levelKnown > featureLevel;
  const hint = canRaise ? `; all servers know ${levelKnown}: proglog cluster upgrade` : "";
  return [
    ["cluster", answer.clusterId === "" ? "none yet" : answer.clusterId],
    ["answered by", answer.serverId],
    ["leader", leader === undefined ? "none" : `${leader.serverId} at ${leader.address}`],
    ["servers", `${answer.servers}${serversDown === 0 ? "" : `, ${serversDown} down`}`],
    ["topics", topics.join(", ")],
    ["feature level", `${featureLevel}${hint}`],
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
  summary: "Say whether a server is ready: the health check of containers.",
  examples: {
    "proglog health": "The server on this machine.",
    "proglog health 127.0.0.1:8401": "By its --probe-listen, which needs no TLS.",
    "proglog health 'http://127.0.0.1:8401/readyz?restart'":
      "Also whether the cluster tolerates the restart of a server.",
  },
  arguments: [
    {
      name: "HOST:PORT",
      help: `An address that serves /readyz without TLS, or the URL of that page. Default: PROGLOG_PROBE_LISTEN, else ${DEFAULT_ADDRESS}.`,
      isOptional: true,
    },
  ],
  flags: [],
  details: [
    "PROGLOG_SERVER does not matter here: a server that is down must not seem ready because another one is. " +
      "`proglog cluster status` asks the servers that it names.",
  ],
  async run(input, { env, stdout }) {
    const given = input.optionalArgument("HOST:PORT");
    const url = urlOf(given ?? (env["PROGLOG_PROBE_LISTEN"] || DEFAULT_ADDRESS));
    const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(
      (cause: unknown) => {
        const isOther = given === undefined && (env["PROGLOG_SERVER"] ?? "") !== "";
        const hint = isOther ? " PROGLOG_SERVER is not asked: use proglog cluster status" : "";
        throw new CommandError(
          `No answer from ${url}: is it the address of --probe-listen?${hint}`,
          { exitCode: EXIT.unavailable, cause },
        );
      },
    );
    const text = await response.text();
    if (response.ok) return stdout.appendText(text);
    const message = `The server is not ready: ${text.trim()}`;
    throw new CommandError(message, { exitCode: EXIT.unavailable });
  },
};

/** @throws {UsageError} for what is no address, or needs TLS */
function urlOf(address: string): string {
  if (/^https:/i.test(address)) {
    throw new UsageError(
      `Cannot ask ${address}: write the HOST:PORT of --probe-listen, which needs no TLS, ` +
        `or use proglog cluster status --server ${address}`,
    );
  }
  const place = address.replace(/^http:\/\//i, "").replace(/\/$/, "");
  const url = /\/readyz(?:\?|$)/.test(place) ? `http://${place}` : `http://${place}/readyz`;
  if (place !== "" && URL.canParse(url)) return url;
  throw new UsageError(`Cannot read "${address}" as an address: write HOST:PORT`);
}
