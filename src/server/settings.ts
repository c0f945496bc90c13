import { TOPIC_SETTINGS } from "../base/setting-definitions.ts";
import {
  BASE_URL,
  BOOTSTRAP_COUNT,
  choice,
  DIALLED,
  DIRECTORY,
  duration,
  FILE,
  HOST_NAMES,
  HOST_PORT,
  HTTP_URL,
  integer,
  type Limits,
  ON_OFF,
  OPTIONAL_HOST_PORT,
  ORIGINS,
  optional,
  RATIO,
  SEEDS,
  type SettingType,
  size,
  TOGGLE,
  TOPIC_NAMES,
  word,
} from "../base/setting-types.ts";
import { DAY_MS, GIB, HOUR_MS, KIB, MIB } from "../base/units.ts";
import type { TopicSettingName } from "../topics/definitions/settings.ts";
import { ARCHIVE_PLACE, FILE_OR_URL, LABEL } from "./location-types.ts";

/**
 * One setting of the server, declared once: its flag, its environment variable,
 * its key in the file, `--help`, `config show` and docs/reference/settings.md all
 * come from this.
 */
interface Setting<T> {
  readonly group: SettingGroup;
  /** A sentence; the first one of a longer help is what `--help` shows. */
  readonly help: string;
  readonly type: SettingType<T>;
  readonly fallback: T;
}

type SettingGroup =
  | "General"
  | "Cluster"
  | "Kafka"
  | "Security"
  | "Logging"
  | "Telemetry"
  | "Limits"
  | "Topics"
  | "Storage";

const NONE: readonly never[] = [];

/** Every setting of `proglog serve`. A name is a contract with scripts and files: never rename one. */
const SETTINGS = {
  listen: setting("General", HOST_PORT, { host: "127.0.0.1", port: 8400 }, [
    "Address and port on which the server accepts all client and peer connections.",
    "Port 0 picks a free port, which is printed when the server is ready.",
    "An address that other machines can reach requires TLS and authentication (`--tls-client-ca`, `--access closed`, `--jwt-keys`, `--jwt-issuers` or `--acl-policy`), unless `--allow-insecure-public` is set.",
  ]),
  "data-dir": setting("General", DIRECTORY, "./data", [
    "Directory that stores the journal and the topics.",
    "It is created if it does not exist. Only one server can use it at a time.",
  ]),
  sync: setting("General", choice("always", "none"), "always", [
    "Whether each batch is synced to disk (fsync) before it is acknowledged.",
    "With `none`, a power failure can lose acknowledged records, but a process crash cannot. In a cluster of three, two servers must lose power for that to happen; in a cluster of two, one is enough.",
  ]),
  "drain-timeout": setting("General", duration({ min: 0, max: HOUR_MS }), 30_000, [
    "How long the server waits for calls in flight when it shuts down.",
    "0 means that it does not wait.",
  ]),
  reflection: setting("General", ON_OFF, true, [
    "Whether to enable gRPC reflection, which lets tools call the API without the proto files.",
  ]),
  "lean-path": setting("General", ON_OFF, true, [
    "Whether frequent calls use the fast path, which bypasses the Connect library.",
    "Both paths return the same responses. Turn it off to check whether a problem is caused by the fast path.",
  ]),

  join: setting("Cluster", SEEDS, NONE, [
    "Addresses of servers in the cluster to join.",
    "They are tried until one accepts this server. Host names are resolved on every connection attempt, and `srv:_proglog._tcp.example.com` expands to the servers in those SRV records.",
    "Keep it on every server of a cluster, including the first one: without it, a server that has lost its data creates a second cluster.",
  ]),
  advertise: setting("Cluster", DIALLED, undefined, [
    "Address that clients and other servers use to reach this server.",
    "Defaults to the listen address.",
  ]),
  "external-listen": setting("Cluster", OPTIONAL_HOST_PORT, undefined, [
    "Second address to listen on, for clients in another network, such as the host of a container.",
    "Its clients are given the `--external-advertise` address of each server, so set it on all servers.",
    "It serves the same protocols as `--listen`, with the same TLS settings, access control and limits.",
  ]),
  "external-advertise": setting("Cluster", DIALLED, undefined, [
    "Address that clients use to reach the `--external-listen` address of this server.",
    "Each server needs its own. Defaults to `--external-listen`, unless that is a wildcard address.",
  ]),
  "bootstrap-expect": setting("Cluster", BOOTSTRAP_COUNT, 0, [
    "Bootstrap a new cluster once this many servers are running.",
    "All of them must be listed in `--join` and have the same settings. One creates the cluster, and the others join it.",
    "If one of them already belongs to a cluster, this server joins that cluster.",
    "If this is 0 or not set, a server without `--join` creates a single-server cluster.",
  ]),
  zone: setting("Cluster", LABEL, "", [
    "Rack or availability zone of this server.",
    "The replicas of a topic are placed in different zones when there are enough zones.",
  ]),

  kafka: setting("Kafka", ON_OFF, true, [
    "Whether the port also serves Kafka's protocol.",
    "Use the same value on all servers of a cluster, because Kafka's clients connect to the leader of each partition.",
  ]),
  "kafka-advertise": setting("Kafka", DIALLED, undefined, [
    "Address that Kafka's clients use to reach this server.",
    "Set it if they connect through a mapped port, a tunnel or a load balancer. Each server needs its own. Defaults to `--advertise`. It does not apply to the clients of `--external-listen`.",
  ]),
  "kafka-auto-create-partitions": setting(
    "Kafka",
    integer({ min: 0, max: TOPIC_SETTINGS.partitions.max }),
    0,
    [
      "Create a missing topic with this many partitions when a Kafka client first uses it.",
      "0 creates none. The client must allow it, and needs the `manage` permission. It is also the default of Kafka's CreateTopics, which is otherwise 1.",
    ],
  ),
  "kafka-initial-rebalance-delay": setting("Kafka", duration({ min: 0, max: 60_000 }), 0, [
    "How long an empty group of Kafka's classic protocol waits for further members before it assigns partitions.",
    "Each new member restarts the wait, up to the rebalance timeout. Kafka's `group.initial.rebalance.delay.ms` defaults to three seconds.",
  ]),
  "schema-registry": setting("Kafka", BASE_URL, "", [
    "URL of a schema registry, with which the console decodes Avro, Protobuf and JSON Schema data.",
    "Every caller that may consume a topic can then read all schemas of the registry.",
  ]),
  "schema-registry-auth-file": setting("Kafka", FILE, "", [
    "File with `USER:PASSWORD` or a bearer token for the schema registry.",
    "It is read whenever a schema is requested.",
  ]),

  "probe-listen": setting("Security", OPTIONAL_HOST_PORT, undefined, [
    "Additional address, without TLS, that serves only the `/livez` and `/readyz` health checks.",
    "Use it for kubelets and load balancers that cannot present a client certificate.",
  ]),
  "probe-metrics": setting("Security", TOGGLE, false, [
    "Also serve `/metrics` on `--probe-listen`, without authentication.",
  ]),
  "tls-cert": setting("Security", FILE, "", [
    "PEM file with the server's certificate chain.",
    "Reloaded when it changes, and on SIGHUP.",
  ]),
  "tls-key": setting("Security", FILE, "", [
    "PEM file with the private key for `--tls-cert`.",
    "Reloaded when it changes, and on SIGHUP.",
  ]),
  "tls-client-ca": setting("Security", FILE, "", [
    "PEM file with the CA that verifies client certificates (mutual TLS).",
    "If it is not set, clients can connect without a certificate. Reloaded when it changes, and on SIGHUP.",
  ]),
  "tls-client-auth": setting("Security", choice("require", "request"), "require", [
    "Whether clients must present a certificate signed by `--tls-client-ca`.",
    "With `request`, clients without a certificate can connect and authenticate with a token or JWT. Every caller then needs a grant from the start, as with `--access closed`.",
  ]),
  access: setting("Security", choice("auto", "closed"), "auto", [
    "When access control takes effect.",
    "With `auto`, every client has full access until the first token or grant is created. With `closed`, callers need a grant from the start; the administrator's token is in the data directory.",
  ]),
  "jwt-keys": setting("Security", FILE_OR_URL, "", [
    "Public keys that verify JWTs: a PEM or JSON Web Key file, or the `https://` URL of a key set.",
    "A file is reloaded when it changes, and on SIGHUP.",
  ]),
  "jwt-issuer": setting("Security", word("TEXT"), "", [
    "Required value of a JWT's `iss` claim.",
    "If it is not set, any issuer is accepted.",
  ]),
  "jwt-audience": setting("Security", word("TEXT"), "proglog", [
    "Audience that a JWT's `aud` claim must include.",
  ]),
  "jwt-clock-skew": setting("Security", duration({ min: 0, max: 10 * 60_000 }), 30_000, [
    "Clock difference to tolerate between this server and the JWT issuer.",
    "0 means no tolerance.",
  ]),
  "jwt-groups-claim": setting("Security", word("NAME"), "groups", [
    "JWT claim that lists the caller's groups.",
    "The caller receives the grants of `group:NAME` for each group.",
    "Use dots for a nested claim, such as `realm_access.roles`. A top-level claim with that exact name takes precedence.",
  ]),
  "jwt-grants-claim": setting("Security", word("NAME"), "proglog", [
    'JWT claim that contains grants, such as `[{"may": ["read"], "topic": "orders-*"}]`.',
    "Use dots for a nested claim, as with `--jwt-groups-claim`.",
  ]),
  "jwt-lifetime-max": setting(
    "Security",
    duration({ min: 1_000, max: 36_500 * DAY_MS, orZero: true }),
    0,
    [
      "Longest accepted lifetime of a JWT, from its `iat` claim to its `exp` claim.",
      "If it is set, a JWT must have an `iat` claim. 0 accepts any lifetime.",
    ],
  ),
  "jwt-end-users": setting("Security", choice("auto", "all", "none"), "auto", [
    "Which JWT callers are end users, each with a limited share of the server's streams, calls and memory. For them, `consume` permits only reading.",
    "With `auto`, a caller is exempt if its JWT, its name or one of its groups has a permission other than `read`, `append`, `work` and `delete`.",
  ]),
  "jwt-streams-max": setting("Security", integer({ min: 1, max: 1_000_000 }), 100, [
    "Maximum number of concurrent streams of one end user.",
    "The user can have twice as many open calls. The `--streams-max` of a grant takes precedence.",
  ]),
  "jwt-issuers": setting("Security", FILE, "", [
    "TOML file that lists JWT issuers by name, each with its own keys, audience and claim names.",
    "Their callers are named `jwt@ISSUER:SUBJECT`. The other `--jwt-*` settings provide the defaults, except for `--jwt-grants-claim`, and `--jwt-keys` can be used in addition. Reloaded when it changes, and on SIGHUP.",
  ]),
  "acl-model": setting("Security", FILE, "", [
    "Casbin model file, for authorizing callers that are named by a certificate or JWT.",
    "Reloaded when it changes, and on SIGHUP.",
  ]),
  "acl-policy": setting("Security", FILE, "", [
    "Casbin policy file, with rules such as `p, root, *, produce`.",
    "Reloaded when it changes, and on SIGHUP.",
  ]),
  "cluster-secret-file": setting("Security", FILE, "", [
    "File with the shared secret that the servers of a cluster use to authenticate each other.",
    "Generate one with `proglog cluster secret`. If the file has several secrets, one per line, the server uses the first and accepts all of them. Reloaded when it changes, and on SIGHUP.",
  ]),
  "cluster-ca": setting("Security", FILE, "", [
    "PEM file with the CA whose certificates the servers of a cluster use to authenticate each other.",
    "Each server's certificate must be valid for the address that other servers connect to. Reloaded when it changes, and on SIGHUP.",
  ]),
  "cluster-auth": setting("Security", choice("require", "optional"), "require", [
    "Whether peers must authenticate when `--cluster-secret-file` or `--cluster-ca` is set.",
    "Use `optional` while you roll out the secret or CA to a running cluster, one server at a time.",
  ]),
  "allow-insecure-public": setting("Security", TOGGLE, false, [
    "Allow the server to listen on an address that other machines can reach, even if TLS or authentication is not configured.",
  ]),
  "cors-origins": setting("Security", ORIGINS, NONE, [
    "Origins whose web pages may call this server (CORS), such as `https://example.com`.",
    "`*` allows all origins, but only those listed by name may use the browser's cookies and client certificate.",
  ]),
  "allowed-hosts": setting("Security", HOST_NAMES, NONE, [
    "Further host names by which clients may reach a server that has neither access control nor TLS, such as the name of a proxy.",
    "`*.NAME` allows all names below NAME, and `*` all names. `localhost`, IP addresses, a container's name for its host (such as `host.docker.internal`) and the server's advertised names are always allowed. Other names are refused because a web page could point its own name at this machine (DNS rebinding).",
  ]),

  "log-level": setting("Logging", choice("debug", "info", "warn", "error"), "info", [
    "Minimum severity of the messages that are logged.",
    "Reloaded from the configuration file and the environment on SIGHUP.",
  ]),
  "log-format": setting("Logging", choice("auto", "json", "pretty"), "auto", [
    "Format of the log, which is written to standard error.",
    "`pretty` is human-readable, and `json` writes one object per line. `auto` uses `pretty` on a terminal and `json` otherwise.",
  ]),

  "otlp-endpoint": setting("Telemetry", HTTP_URL, "", [
    "URL of a collector that receives traces and metrics by OTLP over HTTP, such as `http://localhost:4318`.",
    "`OTEL_EXPORTER_OTLP_ENDPOINT` and the other OpenTelemetry variables that docs/reference/traces.md lists also work. If none is set, nothing is exported.",
  ]),
  "trace-ratio": setting("Telemetry", RATIO, undefined, [
    "Fraction of calls to trace, from 0 (none) to 1 (all), when the caller sends no trace context.",
    "All calls are traced unless this or `OTEL_TRACES_SAMPLER` is set. On a busy server, use 0.01.",
  ]),
  "metrics-topics": setting("Telemetry", TOPIC_NAMES, NONE, [
    "Topics that always have per-topic metrics, regardless of their traffic.",
    "The 100 busiest other topics also have them, except on `--probe-listen`.",
  ]),

  "memory-limit": setting("Limits", size({ min: 0, max: 1_024 * GIB }), 0, [
    "Amount of memory that the server may use.",
    "The budgets for requests, responses and caches are derived from it. 0 means the container's limit, or the machine's memory if there is no such limit. Any other value must be at least 256 MiB.",
  ]),
  "request-bytes-max": setting("Limits", size({ min: 64 * KIB, max: GIB }), 8 * MIB, [
    "Maximum size of a request message, and of one batch in a Produce request of a Kafka client. Look-ups of keys, subscriptions and settlements may always have 1 MiB.",
  ]),
  "batch-records-max": setting("Limits", integer({ min: 1, max: 1_000_000 }), 10_000, [
    "Maximum number of records in a batch.",
  ]),
  "batch-bytes-max": setting("Limits", size({ min: KIB, max: GIB }), 8 * MIB, [
    "Maximum total size of the records in a batch.",
  ]),
  "connections-max": setting("Limits", integer({ min: 1, max: 1_000_000 }), 4_096, [
    "Maximum number of concurrent connections.",
  ]),
  "streams-max": setting("Limits", integer({ min: 1, max: 1_000_000 }), 10_000, [
    "Maximum number of concurrent streaming calls.",
  ]),
  "topics-max": setting("Limits", integer({ min: 1, max: 100_000 }), 20_000, [
    "Maximum number of topics in the cluster. Each partition of a partitioned topic counts as one.",
  ]),

  "topic-replication-factor": topicSetting(integer, "replicationFactor", [
    "Default number of replicas of a topic.",
    "A cluster with fewer servers uses all of them. If that would give 4 or 6 replicas, it uses one fewer, because an even number tolerates no additional failures.",
  ]),
  "topic-max-record-bytes": topicSetting(size, "maxRecordBytes", [
    "Default maximum size of a record, including about 30 bytes that the server adds.",
  ]),
  "topic-max-segment-bytes": topicSetting(size, "maxSegmentBytes", [
    "Default size at which a topic's segment is closed and a new one is started.",
  ]),
  "topic-max-segment-records": topicSetting(integer, "maxSegmentRecords", [
    "Default number of records at which a topic's segment is closed and a new one is started.",
  ]),
  "topic-retention-age": topicSetting(duration, "retentionAgeMs", [
    "Default age after which a topic's records are removed.",
    "0 means no age limit.",
  ]),
  "topic-retention-bytes": topicSetting(size, "retentionBytes", [
    "Default size on disk above which a topic's oldest records are removed.",
    "0 means no size limit.",
  ]),
  "retention-interval": setting("Topics", duration({ min: 1_000, max: DAY_MS }), 10_000, [
    "How often the server checks for records that retention should remove.",
  ]),

  "journal-file-bytes": setting("Storage", size({ min: MIB, max: GIB }), 64 * MIB, [
    "Size of each journal (write-ahead log) file.",
    "The files are filled in turn and reused.",
  ]),
  "checkpoint-bytes": setting("Storage", size({ min: MIB, max: 4 * GIB }), 64 * MIB, [
    "Amount of journal data after which the server writes checkpoints and frees journal files.",
    "Recovery after a crash replays about this much data.",
  ]),
  archive: setting("Storage", ARCHIVE_PLACE, "", [
    "Where to archive topics continuously: `s3://BUCKET/PREFIX`, or a directory that all servers share.",
    "`proglog restore` restores topics from there. Bucket credentials come from the standard AWS environment variables and files.",
  ]),
  archiving: setting("Storage", ON_OFF, true, [
    "Whether the cluster keeps its continuous archive. Turn it off on all servers to stop archiving.",
    "A cluster that has had an archive keeps unarchived records until then, even if no server has `--archive`.",
  ]),
  "archive-interval": setting("Storage", duration({ min: 1_000, max: HOUR_MS }), 10_000, [
    "How often new records are archived.",
    "If all servers are lost, you lose roughly the records of the last interval.",
  ]),
  "archive-retention": setting(
    "Storage",
    optional(duration({ min: 0, max: 10_000 * DAY_MS })),
    undefined,
    [
      "How long the archive keeps records after they are removed from their topic.",
      "The archive remembers it. If this is not set, the archive keeps its retention, which is 7d for a new one.",
      "With 0, they expire as soon as the archive has registered their removal.",
    ],
  ),
  "archive-verify-interval": setting(
    "Storage",
    duration({ min: 0, max: 10_000 * DAY_MS }),
    7 * DAY_MS,
    [
      "How often the servers read the whole archive back, and repair what is damaged. 0 turns this off.",
      "Each time, the size of the archive is downloaded once.",
    ],
  ),
  mmap: setting("Storage", ON_OFF, false, [
    "Whether to read closed segments through memory maps (Bun only).",
    "Random reads are faster, but a disk read error crashes the process instead of failing one call.",
  ]),
} as const satisfies Record<string, Setting<unknown>>;

export type SettingName = keyof typeof SETTINGS;

/** The value of every setting, checked. Sizes in bytes, durations in milliseconds. */
export type Settings = {
  readonly [N in SettingName]: (typeof SETTINGS)[N] extends Setting<infer T> ? T : never;
};

export const SETTING_NAMES = Object.keys(SETTINGS) as readonly SettingName[];

/** `segment-bytes-max` becomes `PROGLOG_SEGMENT_BYTES_MAX`. */
export function envNameOf(name: string): string {
  return `PROGLOG_${name.toUpperCase().replaceAll("-", "_")}`;
}

/** The setting without the type of its values, for code that treats all alike. */
export function settingOf(name: SettingName): Setting<unknown> {
  return SETTINGS[name];
}

/** The default of a topic's setting, with the range that the topic's own value has. */
function topicSetting(
  type: (limits: Limits) => SettingType<number>,
  name: TopicSettingName,
  help: readonly string[],
): Setting<number> {
  const rule = TOPIC_SETTINGS[name];
  return setting("Topics", type(rule), rule.fallback, help);
}

function setting<T>(
  group: SettingGroup,
  type: SettingType<T>,
  fallback: T,
  help: readonly string[],
): Setting<T> {
  return { group, type, fallback, help: help.join(" ") };
}
