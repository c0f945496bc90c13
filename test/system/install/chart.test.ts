// @tiers ci
// @runtimes node
// @needs helm kubeconform root ip curl postgres
// @schedule own-process

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { createTableSql } from "../../../src/relay/schema.ts";
import { Postgres } from "../../support/postgres.ts";
import { outside } from "./first-record.ts";

const CHART = "deploy/helm/proglog";
const IMAGE = "image.repository=example.com/proglog";
const OPEN = "allowInsecurePublic=true";
const SECRETS = "tls.secretName=certificates,clusterSecretName=cluster";
const RELAY = "relay.secretName=outbox,relay.tlsSecretName=client";
const PROGRAM = resolve("dist/proglog");
const DOMAIN = "log-proglog.default.svc.cluster.local";

function render(...values: readonly string[]): string {
  const set = ["--set", [IMAGE, OPEN, ...values].join(",")];
  return execFileSync("helm", ["template", "log", CHART, ...set], { encoding: "utf8" });
}

test("what the chart makes is valid for Kubernetes", () => {
  execFileSync("helm", ["lint", "--strict", CHART, "--set", `${IMAGE},${SECRETS}`]);
  const schemas = "test/system/install/kubernetes/{{.ResourceKind}}{{.KindSuffix}}.json";
  const variants = [
    [],
    [SECRETS, "antiAffinity=required,storage.className=fast,resources.requests.memory=1Gi"],
    ["relay.secretName=outbox,ipv6=true"],
    [
      RELAY,
      SECRETS,
      "relay.extraVolumes[0].name=a,relay.podAnnotations.a=b,relay.extraArgs[0]=--table=a",
    ],
    [
      "replicas=1,antiAffinity=none,nodeSelector.disk=ssd,podAnnotations.a=b,imagePullSecrets[0].name=x",
    ],
  ];
  for (const values of variants) {
    // One server has no majority to keep, and so no hook.
    const count = values[0]?.startsWith("replicas=1") ? 4 : values[0]?.startsWith("relay.") ? 6 : 5;
    const { stdout, status } = spawnSync(
      "kubeconform",
      ["-strict", "-summary", "-schema-location", schemas],
      {
        encoding: "utf8",
        input: render(...values),
      },
    );
    assert.equal(status, 0, stdout);
    assert.ok(stdout.includes(`Valid: ${count}, Invalid: 0, Errors: 0, Skipped: 0`), stdout);
  }
});

test("the notes warn of a setting that has no effect", () => {
  const notesOf = (...values: readonly string[]) => {
    const set = ["--set", [IMAGE, ...values].join(",")];
    const text = execFileSync("helm", ["install", "log", CHART, "--dry-run=client", ...set], {
      encoding: "utf8",
    });
    return text.slice(text.lastIndexOf("NOTES:"));
  };
  assert.doesNotMatch(notesOf(SECRETS), /WARNING/);
  assert.match(notesOf(SECRETS, "settings.listen=:1"), /settings\.listen has no effect.* set ipv6/);
});

test("values become settings, and wrong ones are refused with their names", () => {
  const settings =
    "settings.topics-max=5000000,settings.reflection=false,settings.topic-retention-age=7d";
  const rendered = render(settings);
  for (const [name, value] of [
    ["TOPICS_MAX", "5000000"],
    ["REFLECTION", "off"],
    ["TOPIC_RETENTION_AGE", "7d"],
  ]) {
    assert.ok(
      rendered.includes(`- name: PROGLOG_${name}\n              value: "${value}"\n`),
      name,
    );
  }
  for (const [set, fault] of [
    [IMAGE.replace(/=.*/, "="), /image\/repository/],
    [IMAGE, /tls\.secretName is not set.* set allowInsecurePublic=true/],
    [`${IMAGE},settings.access=closed`, /tls\.secretName is not set/],
    [`${IMAGE},replicas=0`, /replicas/],
    [`${IMAGE},replica=3`, /replica/],
    [`${IMAGE},tls.secretName=a,tls.clientAuth=request`, /requires clusterSecretName/],
    [`${IMAGE},tls.secretName=a,relay.secretName=b`, /requires relay.tlsSecretName/],
  ] as const) {
    const refused = spawnSync("helm", ["template", CHART, "--set", set], { encoding: "utf8" });
    assert.notEqual(refused.status, 0);
    assert.match(refused.stderr, fault);
  }
});

test("an open installation accepts the names of its Service, and its relay calls it without TLS", () => {
  const rendered = render("settings.allowed-hosts=log.example.com,relay.secretName=outbox");
  const hosts = /--allowed-hosts=(.*)/.exec(rendered)?.[1]?.split(",") ?? [];
  for (const host of ["log-proglog.default", DOMAIN, "log.example.com"])
    assert.ok(hosts.includes(host), host);
  assert.match(rendered, /--server=http:\/\/log-proglog-0\./);
  assert.doesNotMatch(render(SECRETS), /--allow-insecure-public/);
});

test("resources of the user replace the default ones, and are not merged with them", () => {
  const resourcesOf = (rendered: string) =>
    /^ {10}resources:\n((?: {12}.*\n)+)/m.exec(rendered)?.[1]?.replace(/\s+/g, " ").trim();
  assert.equal(resourcesOf(render()), "requests: cpu: 1 memory: 1Gi limits: memory: 1Gi");
  assert.equal(resourcesOf(render("resources.requests.memory=4Gi")), "requests: memory: 4Gi");
});

/** The arguments of the container in a pod, which has its own address and directory. */
function argumentsOf(dir: string, pod: number, rendered: string): string[] {
  const found = [...rendered.matchAll(/^ {12}- (serve|--.*)$/gm)];
  return found.map(([, argument = ""]) =>
    argument
      .replaceAll("$(POD_NAME)", `log-proglog-${pod}`)
      .replace("0.0.0.0:", `127.0.0.${pod + 1}:`)
      .replace(/\[::\](?=:840)/, `[fd00::${pod + 1}]`)
      .replace("/var/lib/proglog", `${dir}/pod-${pod}`)
      .replace("/etc/proglog", dir),
  );
}

function startPods(dir: string, count: number, values: string): string {
  const rendered = render(SECRETS, values, `replicas=${count}`);
  return Array.from({ length: count }, (_, pod) => {
    const own = argumentsOf(dir, pod, rendered).join(" ");
    return `"$PROGLOG" ${own} 2>"${dir}/pod-${pod}.log" &`;
  }).join("\n");
}

/** The files of both secrets, where the arguments expect them. */
function writeSecrets(dir: string): void {
  mkdirSync(join(dir, "cluster"));
  writeFileSync(join(dir, "cluster/secret"), execFileSync(PROGRAM, ["cluster", "secret"]));
  execFileSync(PROGRAM, ["cert", join(dir, "tls"), "--host", `*.${DOMAIN}`], { stdio: "ignore" });
  for (const [from, to] of [
    ["server.pem", "tls.crt"],
    ["server.key", "tls.key"],
    ["ca.pem", "ca.crt"],
  ] as const) {
    renameSync(join(dir, "tls", from), join(dir, "tls", to));
  }
}

test("a server takes the arguments of every variant", (t) => {
  const dir = outside(t);
  writeSecrets(dir);
  for (const values of [
    ["replicas=1"],
    [SECRETS],
    [SECRETS, "tls.clientAuth=request"],
    [SECRETS, "tls.clientAuth=request,settings.access=auto"],
  ]) {
    const rendered = render(...values).replaceAll("0.0.0.0:", "10.0.0.1:");
    const args = [...argumentsOf(dir, 0, rendered), "--check-config"];
    const { status, stderr } = spawnSync(PROGRAM, args, { encoding: "utf8" });
    assert.equal(status, 0, stderr);
  }
});

const ISOLATED = ["--mount", "--net", "--pid", "--fork", "--kill-child"] as const;

for (const version of [4, 6])
  test(`on IPv${version}, the servers of the chart become a cluster with mutual TLS, its relay appends, and their probes answer`, async (t) => {
    const values = `ipv6=${version === 6}`;
    const addressOf = (pod: number) => `${version === 6 ? "fd00::" : "127.0.0."}${pod + 1}`;
    const hostOf = (pod: number) => (version === 6 ? `[${addressOf(pod)}]` : addressOf(pod));
    const dir = outside(t);
    writeSecrets(dir);
    const postgres = await Postgres.start("fsync=off");
    t.after(() => postgres.close());
    await postgres.query(`${createTableSql("proglog_outbox")}
    INSERT INTO proglog_outbox (topic, value) VALUES ('default', 'hello')`);
    const deployment = render(SECRETS, RELAY, values)
      .split("---")
      .find((part) => part.includes("kind: Deployment"));
    const relay = argumentsOf(dir, 0, deployment ?? "")
      .join(" ")
      .replace(/\/(ca|client)\//g, "/tls/");
    const pods = [0, 1, 2, 3];
    const names = pods.map((pod) => `${addressOf(pod)} log-proglog-${pod}.${DOMAIN}\n`);
    writeFileSync(join(dir, "hosts"), names.join(""));
    const script = `
set -f
ip link set lo up
mount --bind "${dir}/hosts" /etc/hosts
${version === 6 ? pods.map((pod) => `ip address add ${addressOf(pod)} dev lo nodad`).join("\n") : ""}
${startPods(dir, pods.length, values)}
for address in ${pods.map(hostOf).join(" ")}; do
  until "$PROGLOG" health $address:8401 >/dev/null 2>&1; do sleep 0.5; done
done
export PROGLOG_SERVER=https://log-proglog-3.${DOMAIN}:8400
tls="--tls-ca ${dir}/tls/ca.crt --client-cert ${dir}/tls/tls.crt --client-key ${dir}/tls/tls.key"
PGHOST=${postgres.dir} PGPORT=${postgres.port} PGUSER=postgres "$PROGLOG" relay ${relay} &
for address in 127.0.0.1 ${hostOf(0)}; do
  until "$PROGLOG" health $address:8410 >/dev/null 2>&1; do sleep 0.5; done
done
"$PROGLOG" consume default --follow -n 1 $tls
"$PROGLOG" cluster servers -o json $tls | grep -c log-proglog-
`;
    const env = { PATH: process.env["PATH"], PROGLOG: PROGRAM };
    const said = spawnSync("unshare", [...ISOLATED, "sh", "-c", script], {
      encoding: "utf8",
      env,
      timeout: 180_000,
    });
    const log = () =>
      spawnSync("tail", ["-n3", ...pods.map((pod) => `${dir}/pod-${pod}.log`)]).stdout;
    assert.equal(said.stdout, "hello\n4\n", `${said.stderr}${log()}`);
  });
