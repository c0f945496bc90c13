/** The systems whose pauses are measured. Each is arranged so that one server holds every leading role. */
import assert from "node:assert/strict";
import { installKafka, installNats, type Program, runTool } from "../compare/install.ts";
import { configureKafka, fetchJson, NATS } from "../compare/systems.ts";
import {
  type Application,
  buildJetStreamApplication,
  installKafkaClients,
  TYPESCRIPT,
} from "./applications.ts";
import { ProglogCluster } from "./proglog-cluster.ts";
import { addressList, type Host, type Testbed } from "./testbed.ts";

export interface Subject {
  /** Names the versions of the server and the clients. */
  readonly versions: string;
  readonly applications: readonly Application[];
  start(testbed: Testbed, hasDiskControl: boolean): Promise<Arrangement>;
}

export interface Arrangement {
  readonly leader: Host;
  readonly topic: string;
  /** The group of each application that takes one. */
  readonly groups: readonly string[];
  readonly token?: string;
  isUnchanged(): Promise<boolean>;
}

export function proglogSubject(program: Program, peersDir: string): Subject {
  const clients = installKafkaClients(peersDir);
  const applications = [TYPESCRIPT, ...clients.applications];
  return {
    versions: `${program.version}, with ${clients.versions}`,
    applications,
    async start(testbed, hasDiskControl) {
      const cluster = await ProglogCluster.start(testbed, program, hasDiskControl);
      const { topic, leader } = await cluster.createTopicAtClusterLeader();
      cluster.run("group", "create", topic, TYPESCRIPT.name);
      const groups = applications.map(({ name }) => name);
      const isUnchanged = async () => (await cluster.commonLeaderOf(topic)) === leader;
      return { leader, topic, groups, token: cluster.token, isUnchanged };
    },
  };
}

export function kafkaSubject(peersDir: string): Subject {
  const program = installKafka(peersDir);
  const { applications, java, versions } = installKafkaClients(peersDir);
  return {
    versions: `${program.version}, with ${versions}`,
    applications,
    async start(testbed) {
      testbed.startServers(program, (setup) => [
        ...program.command,
        ...configureKafka({ ...setup, isSynced: false }, program, ["min.insync.replicas=2"]),
      ]);
      const topic = "bench";
      const prepare = () =>
        runTool(["timeout", "120", ...java, "PrepareKafka", addressList(testbed.hosts), topic]);
      const roles = await testbed.retry(prepare);
      const [id, ...groups] = roles.split(" ");
      const leader = testbed.hosts[Number(id) - 1] ?? assert.fail(`Unknown leader: ${roles}`);
      return { leader, topic, groups, isUnchanged: async () => prepare() === roles };
    },
  };
}

export function jetStreamSubject(peersDir: string): Subject {
  const program = installNats(peersDir);
  const application = buildJetStreamApplication();
  const build = runTool(["go", "version", "-m", ...application.command]);
  return {
    versions: `${program.version}, with nats.go ${/nats\.go\s+v(\S+)/.exec(build)?.[1]}`,
    applications: [application],
    async start(testbed) {
      testbed.startServers(program, (setup) => [
        ...program.command,
        ...NATS.configure({ ...setup, isSynced: false }, program),
      ]);
      const { hosts } = testbed;
      const topic = "bench";
      const prepare = async () => {
        const report = await fetchJson<{ meta_cluster?: { leader?: string } }>(
          `http://${hosts[0]?.monitor}/jsz`,
        );
        const host = hosts.find(({ name }) => name === report.meta_cluster?.leader);
        assert(host !== undefined, "JetStream has no leader");
        runTool([...application.command, addressList(hosts), topic, host.name]);
        return host;
      };
      const leader = await testbed.retry(prepare);
      return { leader, topic, groups: [], isUnchanged: async () => (await prepare()) === leader };
    },
  };
}
