import { existsSync } from "node:fs";
import { stat } from "node:fs/promises";
import { type IncomingMessage, request as requestHttp } from "node:http";
import { request as requestHttps } from "node:https";
import { resolve } from "node:path";
import { TLSSocket } from "node:tls";
import { describeAllVerified, MISSING_RETENTION } from "../../base/archive-status.ts";
import { CommandError, EXIT } from "../../base/command-errors.ts";
import { messageOf } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { parseHostPort, printFirst, splitList } from "../../base/text.ts";
import { GIB, MIB } from "../../base/units.ts";
import { withoutSecrets } from "../../base/url-secrets.ts";
import { describeDivergence, readDivergences } from "../../cluster/replicas/divergence-file.ts";
import { EXPIRES_SOON_MS } from "../../cluster/status/problems.ts";
import {
  type GetStatusResponse,
  ProblemKind,
  type Server,
} from "../../gen/proglog/v1/cluster_service_pb.ts";
import {
  type Certificate,
  certificatesIn,
  loadCertificateLibrary,
} from "../../platform/certificate.ts";
import { pathOf } from "../../platform/certificate-trust.ts";
import { diskFileSystem } from "../../platform/disk-file-system.ts";
import { describePlatformError } from "../../platform/platform-errors.ts";
import { isAlive, openFilesMax, openFilesOf } from "../../platform/process.ts";
import { authoritiesInUse, describeExpiring } from "../../server/expiries.ts";
import { loadSettings, SettingError } from "../../server/load-settings.ts";
import { readTlsFiles } from "../../server/tls-files.ts";
import { warnOfDates } from "../../server/tls-warnings.ts";
import { versionInfo } from "../../server/version.ts";
import { holderOf } from "../../storage/directory-lock.ts";
import { readNodeFile } from "../../storage/node-file.ts";
import type { TransportTls } from "../client/connection.ts";
import { type Command, type CommandInput, commandInput, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { InterruptedError } from "../errors.ts";
import { columns, plural, printSizeRoughly } from "../results.ts";
import {
  readServers,
  readTls,
  SERVER_FLAGS,
  type ServerConnection,
  withServer,
} from "../server-connection.ts";
import { examineAccess } from "../status/access-checks.ts";
import { type Diagnosis, fine, problem, warning } from "../status/diagnosis.ts";
import { measureSyncs, percentile, printMs, readDisk } from "../status/disk.ts";
import { examineCredentials } from "../status/expiry-checks.ts";
import { examineGroups } from "../status/group-checks.ts";
import { examinePartitions } from "../status/partition-checks.ts";
import { printRoughly, printTime } from "../time.ts";

export const doctorCommand: Command = {
  words: ["doctor"],
  summary: "Diagnose a data directory or a cluster, and suggest fixes.",
  examples: {
    "proglog doctor /var/lib/proglog": "Check a data directory and its disk.",
    "proglog doctor 10.0.0.7:8400":
      "Check a cluster's servers, replicas, topics, queues, versions, clocks, certificates and access.",
  },
  arguments: [
    { name: "DIR|ADDRESS", help: "A data directory on this machine, or the address of a server." },
  ],
  flags: [
    flag(
      "--config FILE",
      "With DIR, the server's TOML configuration file. Its settings and certificates are checked too.",
      { env: "PROGLOG_CONFIG" },
    ),
    OUTPUT_FLAG,
    ...SERVER_FLAGS.filter(({ name }) => name !== "server"),
  ],
  details: [
    "A problem means that writes are failing or data is being lost, or soon will be. The exit code is 1 if there is a problem, 0 if there are only warnings, and 5 if the server is unreachable.",
    "With DIR, the command measures fsync latency for one second, using a small temporary file. It modifies nothing else, and is safe to run while a server is using the directory.",
  ],
  async run(input, context) {
    const target = input.argument("DIR|ADDRESS");
    const found: Diagnosis[] = [];
    const take = async (diagnoses: AsyncIterable<Diagnosis>) => {
      for await (const diagnosis of diagnoses) {
        found.push(diagnosis);
        context.print(JSON.stringify(diagnosis));
      }
    };
    if (isAddress(target)) {
      const tls = await readTls(input, context);
      const named = commandInput(new Map(), new Map([...input.flags, ["server", [target]]]));
      const { isTls } = readServers(named, context, tls);
      await withServer(named, context, (server) =>
        take(examineServers(server, named, isTls ? tls : undefined)),
      );
    } else {
      await take(examineDirectory(target, input.value("config"), context));
    }
    if (context.interrupted.aborted) throw new InterruptedError();
    const rows = found.flatMap(({ severity, check, what, fix }) => [
      [severity, check, what],
      ...(fix === undefined ? [] : [["", "", `-> ${fix}`]]),
    ]);
    context.print("", columns(rows));
    const count = (severity: Diagnosis["severity"]) =>
      found.filter((diagnosis) => diagnosis.severity === severity).length;
    const problems = count("problem");
    context.say(`${plural(problems, "problem")}, ${plural(count("warning"), "warning")}`);
    if (problems > 0) context.exitCode = EXIT.failed;
  },
};

/** A directory may be named like an address. */
function isAddress(target: string): boolean {
  if (existsSync(target)) return false;
  const names = splitList(target);
  const isOne = (name: string) => /^https?:\/\//i.test(name) || parseHostPort(name) !== undefined;
  return names.length > 0 && names.every(isOne);
}

const SYNC_MS = 1_000;
/** A disk whose usual sync takes longer serves few appends a second to one client. */
const SLOW_SYNC_MS = 10;

/** For new files of the journal, and checkpoints. */
const FREE_BYTES_MIN = 256 * MIB;
const FREE_BYTES_LOW = 2 * GIB;
const FREE_SHARE_LOW = 0.05;
const FREE_FILES_LOW = 1_000;

/** What the default settings need. */
const OPEN_FILES_WANTED = 8_192;
const OPEN_FILES_SHARE = 0.8;

/** Looks at a data directory, its disk, and what a server on this machine would run with. */
async function* examineDirectory(
  dir: string,
  config: string | undefined,
  { env, interrupted }: CommandContext,
): AsyncGenerator<Diagnosis> {
  const isDirectory = await stat(dir).then(
    (found) => found.isDirectory(),
    () => false,
  );
  if (!isDirectory) {
    const message = `Cannot examine "${withoutSecrets(dir)}": it is neither an existing directory nor a HOST:PORT address`;
    throw new CommandError(message, { exitCode: EXIT.notFound });
  }
  yield await examineData(dir);
  yield* examineDiverged(dir);
  yield await examineSyncs(dir, interrupted);
  yield* examineDisk(dir);
  yield await examineOpenFiles(dir);
  yield* examineSettings(config, env);
}

async function examineData(dir: string): Promise<Diagnosis> {
  const { version, formatVersion } = versionInfo();
  const program = `this is proglog ${version}, which reads format ${formatVersion}`;
  try {
    const node = await readNodeFile(diskFileSystem(resolve(dir)));
    const what =
      node === undefined
        ? "no server has used this directory yet"
        : `belongs to server ${node.nodeId}`;
    return fine("folder", `${what}; ${program}`);
  } catch (error) {
    const fix =
      "Use the version of proglog that wrote the directory. If it is corrupt, see docs/operations/corruption.md.";
    return problem("folder", `${explain(error)}; ${program}`, fix);
  }
}

async function* examineDiverged(dir: string): AsyncGenerator<Diagnosis> {
  try {
    for (const divergence of await readDivergences(diskFileSystem(resolve(dir))))
      yield problem("lost records", `this server ${describeDivergence(divergence)}`, RECOVER);
  } catch (error) {
    yield problem("lost records", explain(error), "Give this user read access to the directory.");
  }
}

async function examineSyncs(dir: string, signal: AbortSignal): Promise<Diagnosis> {
  try {
    const took = await measureSyncs(resolve(dir), SYNC_MS, signal);
    const usual = percentile(took, 0.5);
    const slow = printMs(percentile(took, 0.99));
    const what = `p50 ${printMs(usual)}, p99 ${slow}, over ${plural(took.length, "sync")} of 4 KiB`;
    if (usual <= SLOW_SYNC_MS) return fine("sync", what);
    const fix =
      "Every append waits for an fsync. Use a faster disk, larger batches or more concurrent producers.";
    return warning("sync", what, fix);
  } catch (error) {
    const fix =
      "Give this user write access to the directory. If the disk is full, free some space.";
    return problem("sync", explain(error), fix);
  }
}

async function* examineDisk(dir: string): AsyncGenerator<Diagnosis> {
  const { fileSystem, limit, freeBytes, totalBytes, freeFiles } = await readDisk(dir);
  const free = `${printSizeRoughly(freeBytes)} free of ${printSizeRoughly(totalBytes)}`;
  const isLow = freeBytes < FREE_BYTES_LOW || freeBytes < totalBytes * FREE_SHARE_LOW;
  const fix =
    "Free some space, or limit the size of topics: proglog topic update TOPIC --retention-bytes SIZE.";
  if (freeBytes < FREE_BYTES_MIN) yield problem("space", free, fix);
  else yield isLow ? warning("space", free, fix) : fine("space", free);
  if (freeFiles !== undefined && freeFiles < FREE_FILES_LOW) {
    const what = `the file system has only ${plural(freeFiles, "free inode")}, and each new file needs one`;
    yield problem("files", what, "Delete files that are no longer needed.");
  }
  if (limit === undefined) yield fine("file system", fileSystem);
  else {
    const tell = limit.isLoss ? problem : warning;
    yield tell("file system", `${fileSystem}: ${limit.what}`, limit.fix);
  }
}

/** Looks at the limit of the server that uses the directory; without one, at that of this shell. */
async function examineOpenFiles(dir: string): Promise<Diagnosis> {
  const check = "open files";
  const holder = await holderOf(diskFileSystem(resolve(dir)), isAlive);
  const used = holder?.pid === undefined ? undefined : openFilesOf(holder.pid);
  const { count = 0, max = openFilesMax() } = used ?? {};
  const whose = used === undefined ? "of this shell" : `of the server, process ${holder?.pid}`;
  const open = used === undefined ? "" : `, with ${count} open`;
  const what = `the limit ${whose} is ${Number.isFinite(max) ? max : "none"}${open}`;
  const fix = `Raise the limit to at least ${OPEN_FILES_WANTED} with LimitNOFILE= in the systemd unit, or with ulimit -n.`;
  if (count > max * OPEN_FILES_SHARE) return problem(check, what, fix);
  return max < OPEN_FILES_WANTED ? warning(check, what, fix) : fine(check, what);
}

/** The settings that a server would start with here, and their certificates. */
async function* examineSettings(
  config: string | undefined,
  env: Readonly<Record<string, string | undefined>>,
): AsyncGenerator<Diagnosis> {
  try {
    const loaded = await loadSettings(config === undefined ? {} : { config }, env);
    for (const what of loaded.warnings) {
      yield warning("settings", what, "Review the settings with proglog config show.");
    }
    const tls = await readTlsFiles(loaded.settings);
    if (tls === undefined) {
      yield fine("certificates", "none configured");
      return;
    }
    const faults = warnOfDates(loaded.settings, tls, Date.now());
    const fix = "Replace the certificate file. A running server reloads it automatically.";
    for (const what of faults) yield problem("certificates", what, fix);
    const expiring = describeExpiring(authoritiesInUse(tls), Date.now());
    for (const what of expiring) yield warning("certificates", what, RENEW);
    if (faults.length + expiring.length === 0)
      yield fine("certificates", "valid for at least two more weeks, and no CA is due for renewal");
  } catch (error) {
    if (!(error instanceof SettingError)) throw error;
    const fix = "Correct the setting, then validate it with proglog serve --check-config.";
    yield problem("settings", error.message, fix);
  }
}

function explain(error: unknown): string {
  if (error instanceof Error && "syscall" in error) return describePlatformError(error);
  return messageOf(error);
}

/** Larger differences show in times of records, retention by age and the expiry of tokens. */
const OFFSET_MS_MAX = 500;

const TOPICS_NAMED_MAX = 20;

const ASKED_AT_ONCE = 16;
const ANSWER_MS = 5_000;

/** Of `GET /livez`: the server's clock in milliseconds since 1970. */
const TIME_HEADER = "proglog-time-ms";

const RECOVER =
  "Do not delete the directory before you have reviewed its records. In docs/operations/dead-server.md, see Replicas that differ if it differed from the majority, and otherwise Recover records that the cluster lost.";

const RENEW = "See Renew a certificate and Replace a CA, in docs/operations/one-server.md.";

const START = "Start the servers that are down. To list them, run proglog cluster servers.";

type Advice = readonly [check: string, fix: string];

/** By the kind of a problem of the cluster. */
const ADVICE: Readonly<Partial<Record<ProblemKind, Advice>>> = {
  [ProblemKind.SERVER_DOWN]: [
    "servers",
    "Start the server. If it is running, check its log for network or certificate errors.",
  ],
  [ProblemKind.SERVERS_SEPARATED]: [
    "servers",
    "Check the logs of both servers. A firewall or certificate may allow connections in only one direction.",
  ],
  [ProblemKind.SERVER_NOT_READY]: [
    "servers",
    "Wait for the server. Its log says what it is waiting for.",
  ],
  [ProblemKind.CLUSTER_LEADERLESS]: ["servers", START],
  [ProblemKind.TOPICS_LEADERLESS]: ["replicas", START],
  [ProblemKind.TOPICS_UNDER_REPLICATED]: [
    "replicas",
    "Start the servers that are down, wait for replication to finish, or add a server.",
  ],
  [ProblemKind.REPLICAS_BEHIND]: [
    "replicas",
    "Wait for the replicas to catch up. If they do not, check the disk and network of their servers with proglog top and proglog doctor DIR.",
  ],
  [ProblemKind.REPLICAS_MISPLACED]: [
    "placement",
    "Start the servers that are down, and wait for the replicas to move. To move all of them at once, run proglog cluster rebalance.",
  ],
  [ProblemKind.REPLICAS_QUARANTINED]: [
    "replicas",
    "Report the bug with the error in the server's log, and restart the server. If the check fails again, install a corrected version. Delete the topic only if you need none of its records, or proglog archive verify shows a backup of them.",
  ],
  [ProblemKind.REPLICAS_DIFFER]: [
    "replicas",
    "Start the servers that are down, so that a majority can decide. See Replicas that differ, in docs/operations/dead-server.md.",
  ],
  [ProblemKind.KEY_INDEX_MISSING]: [
    "replicas",
    "Wait before you restart another server. proglog cluster status shows the progress.",
  ],
  [ProblemKind.RECORDS_LOST]: ["lost records", RECOVER],
  [ProblemKind.DISK_FULL]: [
    "disk",
    "Enlarge the disk, let the consumer groups that hold back retention finish, or remove old records with proglog topic trim. Writes resume automatically.",
  ],
  [ProblemKind.DISK_SLOW]: [
    "disk",
    "Check the volume for throttling, errors and other users, or replace the server. Its leaderships move to other servers until the disk has recovered.",
  ],
  [ProblemKind.CERTIFICATE_EXPIRES]: ["certificates", RENEW],
  [ProblemKind.ARCHIVE_FAILING]: [
    "archive",
    "Check that all servers have the same directory or bucket in --archive, and valid credentials. Failed uploads are retried automatically.",
  ],
  [ProblemKind.ARCHIVE_DAMAGED]: [
    "archive",
    "Run proglog archive verify to see the objects, and the times that can still be restored. Put the objects back from a copy if you have one.",
  ],
  [ProblemKind.TRANSACTION_OPEN]: [
    "transactions",
    "Run proglog transaction list, and restart the producer. Before you abort the transaction, see docs/operations/transactions.md.",
  ],
  [ProblemKind.MAINTENANCE_OVERDUE]: [
    "maintenance",
    "Read the server's log, and check its free disk space and the archive. See docs/operations/full-disk.md.",
  ],
  [ProblemKind.RETENTION_DIFFERS]: [
    "retention",
    "Give all servers the same --topic-retention-age and --topic-retention-bytes, or set the limits on each topic.",
  ],
  [ProblemKind.EXTERNAL_ADDRESS_MISSING]: [
    "address",
    "Set --external-listen on all servers or on none, and give each its own --external-advertise. After an upgrade, run proglog cluster upgrade.",
  ],
  [ProblemKind.ADDRESS_TAKEN]: [
    "address",
    "Stop the server at that address, and back up its data directory. Then move that directory aside, and start the server with an empty data directory and --join.",
  ],
  [ProblemKind.ADDRESS_CLAIMED]: [
    "address",
    "If this server belongs here, remove the member with this address from the other cluster.",
  ],
  [ProblemKind.JOIN_MISSING]: [
    "join",
    "Give every server the same --join list and --bootstrap-expect. A server keeps its data when you add them.",
  ],
  [ProblemKind.GROUP_STOPPED]: [
    "groups",
    "List the dead letters with proglog queue dead-letters, then run proglog queue retry or proglog job cancel. If an internal check failed, report the bug with the error in the leader's log instead.",
  ],
};
/** When there are fewer servers than the replication factor. */
const TOO_FEW_SERVERS: Advice = [
  "replicas",
  "Start another server with --join, or lower the replication factor with proglog topic update.",
];
/** For kinds of problems that only newer servers know. */
const UNKNOWN: Advice = ["cluster", "See docs/operations/monitoring.md."];

/** What one server said to `GET /livez`. */
interface Sign {
  /** How far its clock is ahead of this machine's; undefined if the response does not say. */
  readonly offsetMs: number | undefined;
  /** Half the round trip: the uncertainty of the offset. */
  readonly doubtMs: number;
  /** Milliseconds since 1970; undefined without TLS. */
  readonly certificateEndMs: number | undefined;
  /** The issuers of its certificate, up to the CA of `--tls-ca`, which the server may not know. */
  readonly issuers: readonly Certificate[];
}

/**
 * Looks at the cluster through one server, and at the clock and the certificate of each server from here.
 *
 * @param tls undefined: the servers are called without
 */
async function* examineServers(
  connection: ServerConnection,
  input: CommandInput,
  tls: TransportTls | undefined,
): AsyncGenerator<Diagnosis> {
  const { cluster, callOptions } = connection;
  const status = await cluster.getStatus({});
  const servers = await connection.listServers();
  yield* examineProblems(status);
  yield* examineArchive(status);
  if (status.missingTopics.length > 0) yield describeMissingTopics(status.missingTopics);
  if (status.partitions > status.topics) yield* examinePartitions(connection);
  // Calls would wait for topics without a leader, which have been reported.
  if (status.topicsLeaderless === 0) yield* await examineGroups(connection, input);
  yield examineVersions(servers, status.featureLevel);
  if (tls !== undefined) await loadCertificateLibrary();
  const signs = new Map<string, Sign>();
  // A server without an external address has been reported as a problem.
  const addresses = servers.map(({ address }) => address).filter((address) => address !== "");
  const lost: Diagnosis[] = [];
  await forEachOf(addresses, ASKED_AT_ONCE, async (address) => {
    try {
      signs.set(address, await askSign(address, tls, callOptions.signal));
    } catch (error) {
      const fix =
        "If clients connect to this address, check that the server is running, and check its --advertise or --external-advertise setting and the firewall.";
      lost.push(
        warning("address", `${address} cannot be reached from here: ${messageOf(error)}`, fix),
      );
    }
  });
  yield* lost;
  yield* examineClocks(signs);
  yield* examineCertificates(signs, status, servers);
  if (status.leader !== undefined) yield* examineCredentials(connection, tls);
  yield* examineAccess(connection, addresses, tls);
}

/** What the servers say of themselves, and of each other. */
function* examineProblems(status: GetStatusResponse): Generator<Diagnosis> {
  const { servers, topics, problems } = status;
  // See `examineCertificates` for certificates.
  for (const { kind, message, blocksRestart } of problems) {
    if (kind === ProblemKind.CERTIFICATE_EXPIRES) continue;
    const isWanting = kind === ProblemKind.TOPICS_UNDER_REPLICATED && !blocksRestart;
    const [check, fix] = isWanting ? TOO_FEW_SERVERS : (ADVICE[kind] ?? UNKNOWN);
    const isSerious =
      blocksRestart ||
      kind === ProblemKind.ARCHIVE_FAILING ||
      kind === ProblemKind.ARCHIVE_DAMAGED ||
      kind === ProblemKind.REPLICAS_QUARANTINED;
    yield isSerious ? problem(check, message, fix) : warning(check, message, fix);
  }
  const found = new Set(problems.map(({ kind }) => ADVICE[kind]?.[0]));
  if (!found.has("servers")) yield fine("servers", `${servers} up`);
  if (!found.has("replicas")) yield allThere(topics);
}

/** Damage, and verifications that fail or are overdue, are among the problems. */
function* examineArchive({ archive, problems }: GetStatusResponse): Generator<Diagnosis> {
  if (archive === undefined) return;
  if (archive.retentionMissing)
    yield warning("archive", MISSING_RETENTION.text, MISSING_RETENTION.fix);
  const text = `last verified: ${describeAllVerified(archive, (timeUs) => printTime(Number(timeUs)))}`;
  if (archive.unverifiedPartitions > 0) {
    const fix =
      "The servers verify a topic soon after its first upload, unless --archive-verify-interval is 0. To check the archive now, run proglog archive verify.";
    yield warning("archive", text, fix);
  } else if (
    !archive.retentionMissing &&
    !problems.some(({ kind }) => ADVICE[kind]?.[0] === "archive")
  ) {
    yield fine("archive", text);
  }
}

function describeMissingTopics(names: readonly string[]): Diagnosis {
  const list = printFirst(names.slice(0, TOPICS_NAMED_MAX), names.length);
  const [what, them] =
    names.length === 1 ? ["a topic that does", "it"] : ["topics that do", "them"];
  const fix = `Create ${them} with proglog topic create, or start the servers with --kafka-auto-create-partitions 1.`;
  return warning("topics", `Kafka clients are waiting for ${what} not exist: ${list}`, fix);
}

function allThere(topics: number): Diagnosis {
  return fine("replicas", `all present for ${plural(topics, "topic")}`);
}

function examineVersions(servers: readonly Server[], featureLevel: number): Diagnosis {
  const check = "versions";
  const versions = [...new Set(servers.map(({ version }) => version))].sort();
  const what = versions.join(", ");
  if (versions.length > 1) {
    const fix =
      "Finish the upgrade by installing the newest version on every server. See docs/operations/upgrades.md.";
    return warning(check, `the servers run ${what}`, fix);
  }
  const known = Math.min(...servers.map((server) => server.featureLevel));
  if (known <= featureLevel) return fine(check, what);
  const fix = "Once you are sure that you will not roll back, run proglog cluster upgrade.";
  return warning(check, `${what}, and the upgrade is not finished`, fix);
}

/** Compares each clock with the middle one; two clocks, or one, with that of this machine. */
function* examineClocks(signs: ReadonlyMap<string, Sign>): Generator<Diagnosis> {
  const told = [...signs].flatMap(([address, { offsetMs, doubtMs }]) =>
    offsetMs === undefined ? [] : [{ address, offsetMs, doubtMs }],
  );
  if (told.length === 0) return;
  const offsets = told.map(({ offsetMs }) => offsetMs).sort((left, right) => left - right);
  const isAmongThem = told.length > 2;
  const middleMs = isAmongThem ? percentile(offsets, 0.5) : 0;
  const other = isAmongThem ? "the other servers" : "this machine";
  const wrong = told.filter(
    ({ offsetMs, doubtMs }) => Math.abs(offsetMs - middleMs) - doubtMs > OFFSET_MS_MAX,
  );
  for (const { address, offsetMs } of wrong) {
    const by = Math.abs(offsetMs - middleMs);
    const amount = by < 10_000 ? printMs(by) : printRoughly(by);
    const what = `${address} is ${amount} ${offsetMs > middleMs ? "ahead of" : "behind"} ${other}`;
    yield warning(
      "clocks",
      what,
      "Synchronize the clock with NTP. Check it with chronyc tracking or timedatectl.",
    );
  }
  if (wrong.length > 0) return;
  const most = Math.max(...offsets.map((offset) => Math.abs(offset - middleMs)));
  yield fine("clocks", `within ${printMs(most)} of ${other}`);
}

function* examineCertificates(
  signs: ReadonlyMap<string, Sign>,
  { problems }: GetStatusResponse,
  servers: readonly Server[],
): Generator<Diagnosis> {
  const check = "certificates";
  const ends = [...signs].flatMap(([address, { certificateEndMs }]) =>
    certificateEndMs === undefined ? [] : [{ address, leftMs: certificateEndMs - Date.now() }],
  );
  for (const { address, leftMs } of ends.filter(({ leftMs }) => leftMs < EXPIRES_SOON_MS)) {
    const fix = "Replace the certificate file. The server reloads it automatically.";
    if (leftMs < 0) yield problem(check, `the certificate of ${address} has expired`, fix);
    else
      yield warning(check, `the certificate of ${address} expires in ${printRoughly(leftMs)}`, fix);
  }
  const reported = problems.flatMap(({ kind, serverId, message }) => {
    const address = servers.find(({ id }) => id === serverId)?.address ?? "";
    const endMs = signs.get(address)?.certificateEndMs;
    const isShownAbove =
      endMs !== undefined &&
      message.startsWith("The certificate") &&
      message.includes(new Date(endMs).toISOString());
    return kind === ProblemKind.CERTIFICATE_EXPIRES && !isShownAbove ? [message] : [];
  });
  const issuers = [...signs.values()].flatMap(({ issuers }) => issuers);
  const seen = describeExpiring(issuers, Date.now()).filter(
    (what) => !reported.some((one) => one.startsWith(what)),
  );
  for (const what of new Set([...reported, ...seen])) yield warning(check, what, RENEW);
  if (reported.length + seen.length > 0) return;
  if (ends.length === 0) yield fine(check, "none: the servers do not use TLS");
  else if (ends.every(({ leftMs }) => leftMs >= EXPIRES_SOON_MS)) {
    const first = Math.min(
      ...ends.map(({ leftMs }) => leftMs),
      ...issuers.map(({ endMs }) => endMs - Date.now()),
    );
    yield fine(check, `the earliest expires in ${printRoughly(first)}`);
  }
}

function askSign(
  address: string,
  tls: TransportTls | undefined,
  interrupted: AbortSignal,
): Promise<Sign> {
  const signal = AbortSignal.any([interrupted, AbortSignal.timeout(ANSWER_MS)]);
  return new Promise((resolve, reject) => {
    const startMs = Date.now();
    const url = new URL(`${tls === undefined ? "http" : "https"}://${address}/livez`);
    const ca = tls?.ca === undefined ? {} : { ca: tls.ca };
    const request =
      tls === undefined
        ? requestHttp(url, { signal, agent: false })
        : requestHttps(url, { signal, agent: false, ...ca, ...tls.certificate });
    request.once("error", reject);
    const signOf = (response: IncomingMessage): Sign => {
      const endMs = Date.now();
      const { socket, headers } = response;
      response.resume();
      const timeMs = Number(headers[TIME_HEADER] ?? Number.NaN);
      const authorities = certificatesIn(tls?.ca ?? "");
      const path = socket instanceof TLSSocket ? pathOf(socket, authorities, endMs) : undefined;
      return {
        offsetMs: Number.isFinite(timeMs) ? timeMs - (startMs + endMs) / 2 : undefined,
        doubtMs: (endMs - startMs) / 2,
        certificateEndMs: path?.leaf.endMs,
        issuers: path?.issuers ?? [],
      };
    };
    request.once("response", (response) => {
      try {
        resolve(signOf(response));
      } catch (error) {
        reject(error);
      }
    });
    request.end();
  });
}
