// @tiers release
// @runtimes node
// @needs git helm etcd kubernetes
// @schedule real-timers

import assert from "node:assert/strict";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { makeDirectory, removeDirectory } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { extractRevision } from "../../released/extract.ts";
import { PREVIOUS_RELEASE } from "../../released/releases.ts";
import { ControlPlane, run } from "./control-plane.ts";
import { Kubelet, PODS } from "./kubelet.ts";

// Goal: no rollout stops a server that the majority needs, and the cluster still starts and upgrades. Method: Helm, the
// API server and the StatefulSet controller are real; a stand-in for the kubelet runs the executable.

const CHART = "deploy/helm/proglog";
const OPEN = "--set=allowInsecurePublic=true";
const PROGRAM = resolve("dist/proglog");

const SET = "/apis/apps/v1/namespaces/default/statefulsets/proglog";
const ALL = ["proglog-0", "proglog-1", "proglog-2"] as const;
const [FIRST, SECOND, LAST] = ALL;

const WAIT_MS_MAX = 90_000;
/** Longer than `minReadySeconds`: a rollout that is not held continues within this time. */
const HELD_MS = 6_000;

test("the chart in Kubernetes", async (t) => {
  const dir = makeDirectory("kubernetes");
  const plane = new ControlPlane(dir);
  const kubelet = new Kubelet(plane, dir, PROGRAM);
  t.after(async () => {
    await kubelet.stop();
    await plane.stop();
    removeDirectory(dir);
  });
  await plane.start();
  await kubelet.start(ALL);

  const tryHelm = (...args: readonly string[]) =>
    run("helm", args, { HOME: join(dir, "home"), KUBECONFIG: plane.kubeconfig });
  const runHelm = async (...args: readonly string[]) => {
    const { isOk, stderr } = await tryHelm(...args);
    assert.ok(isOk, `${stderr}${kubelet.hookErrors}`);
  };
  const proglog = async (...args: readonly string[]) => {
    const servers = ALL.map((name) => kubelet.addressOf(name)).join(",");
    const { isOk, stdout, stderr } = await run(PROGRAM, args, { PROGLOG_SERVER: servers });
    assert.ok(isOk, stderr);
    return stdout;
  };
  const written: string[] = [];
  const write = async (value: string) => {
    await proglog("produce", "default", "-m", value);
    written.push(`${value}\n`);
  };
  const waitFor = (what: string, isSo: () => boolean | Promise<boolean>) =>
    eventually(what, async () => await isSo(), { deadlineMs: WAIT_MS_MAX });
  const allReady = () => waitFor("all pods to be ready", () => kubelet.ready.size === ALL.length);
  const crash = async (...names: readonly string[]) => {
    for (const name of names) kubelet.broken.add(name);
    await waitFor("the crash", () => !names.some((name) => kubelet.ready.has(name)));
  };
  /** Waits until the new server of the pod takes calls, and then long enough for the rollout to continue. */
  const replaced = async (name: string) => {
    await waitFor(`the deletion of ${name}`, () => kubelet.deleted.includes(name));
    await waitFor(`the new ${name}`, () => kubelet.probe(name, "/readyz"));
    await pause(HELD_MS);
  };

  await t.test(
    "an upgrade is refused while it would stop the second of three servers",
    async () => {
      extractRevision(PREVIOUS_RELEASE.revision, dir, [CHART]);
      await runHelm("install", "proglog", join(dir, CHART), "--set=image.repository=proglog", OPEN);
      await allReady();
      await write("before");
      await crash(FIRST);
      assert.match(
        (await tryHelm("upgrade", "proglog", CHART, "--reset-then-reuse-values", OPEN)).stderr,
        /pre-upgrade hooks failed/,
      );
      assert.match(kubelet.hookErrors, /No response from/);
      await write("one is down");
      assert.deepEqual(kubelet.deleted, []);
      kubelet.broken.clear();
      await allReady();
      await waitFor("the cluster to recover", () => kubelet.probe(SECOND, "/readyz?restart"));
    },
  );

  await t.test(
    "an installation of the previous release's chart upgrades, and waits for a server that fails meanwhile",
    async () => {
      // With this flag the values that the old chart did not have are missing.
      await runHelm("upgrade", "proglog", CHART, "--reuse-values", "--set", "image.tag=new", OPEN);
      await waitFor("the rollout", () => kubelet.deleted.length > 0);
      await crash(FIRST);
      await replaced(LAST);
      assert.deepEqual(kubelet.deleted, [LAST]);
      await write("during the rollout");
    },
  );

  await t.test(
    "a pod with a new volume holds the rollout until it has replaced the lost server",
    async () => {
      kubelet.losingVolume.add(SECOND);
      kubelet.broken.clear();
      await replaced(SECOND);
      assert.deepEqual(kubelet.deleted, [LAST, SECOND]);
      const [, lostId = ""] = /^(\S+) .* down /m.exec(await proglog("cluster", "servers")) ?? [];
      await proglog("cluster", "remove", lostId, "--force", "--yes");
      await waitFor("the rest of the rollout", () => kubelet.deleted.includes(FIRST));
      // The first server is stopping, so this write needs the vote of the new one.
      await write("with the new volume");
      await allReady();
      assert.equal(await proglog("consume", "default"), written.join(""));
    },
  );

  await t.test("a rollback may replace the last pod if that is the one that is down", async () => {
    await crash(LAST);
    for (const name of [FIRST, SECOND]) {
      const page = `/readyz?restart=${kubelet.addressOf(LAST)}`;
      await waitFor("the others to notice", () => kubelet.probe(name, page));
    }
    await runHelm("rollback", "proglog", "3");
    await runHelm("uninstall", "proglog");
    // There is no garbage collector, which would watch every resource.
    await plane.call("DELETE", PODS);
    await waitFor("the end of all pods", async () => {
      return (await plane.call<{ items: unknown[] }>("GET", PODS)).items.length === 0;
    });
    kubelet.broken.clear();
  });

  await t.test("a new cluster starts, with variables, volumes and a service account", async () => {
    for (const name of ALL) kubelet.losingVolume.add(name);
    const values = [
      "image.repository=proglog,admissionPolicy=true",
      "env[0].name=AWS_REGION,env[0].value=eu-west-1,envFrom[0].secretRef.name=bucket",
      "serviceAccount.create=true,serviceAccount.annotations.role=archive",
      "extraVolumes[0].name=ca,extraVolumes[0].configMap.name=ca",
      "extraVolumeMounts[0].name=ca,extraVolumeMounts[0].mountPath=/etc/ca",
    ];
    await runHelm("install", "proglog", CHART, "--set", values.join(","), OPEN);
    await allReady();
    await runHelm("test", "proglog");
    const pod = JSON.stringify(await plane.call("GET", `${PODS}/${FIRST}`));
    for (const part of [
      '{"name":"AWS_REGION","value":"eu-west-1"}',
      '"envFrom":[{"secretRef":{"name":"bucket"}}]',
      '"serviceAccountName":"proglog"',
      '{"name":"ca","configMap":{"name":"ca"',
      '{"name":"ca","mountPath":"/etc/ca"}',
    ]) {
      assert.ok(pod.includes(part), `${part} is not in ${pod}`);
    }
    const account = await plane.call("GET", "/api/v1/namespaces/default/serviceaccounts/proglog");
    assert.match(JSON.stringify(account), /"role":"archive"/);
  });

  await t.test(
    "after all pods were down, a majority serves before the last one is back",
    async () => {
      await proglog("produce", "default", "-m", "kept");
      await crash(...ALL);
      kubelet.broken.delete(SECOND);
      kubelet.broken.delete(LAST);
      for (const name of [SECOND, LAST]) await waitFor(name, () => kubelet.probe(name, "/readyz"));
      assert.equal(await proglog("consume", "default"), "kept\n");
    },
  );

  await t.test(
    "a rollback is refused while it would stop a server that the majority needs",
    async () => {
      assert.match((await tryHelm("rollback", "proglog", "1")).stderr, /proglog-check/);
      assert.match(kubelet.hookErrors, /a restart must wait: .*serverDown/);
    },
  );

  await t.test("the admission policy holds a rollout that Helm has not started", async () => {
    kubelet.deleted.length = 0;
    const metadata = { annotations: { "kubectl.kubernetes.io/restartedAt": "now" } };
    await plane.call("PATCH", SET, { spec: { template: { metadata } } });
    await waitFor("the refusal", async () => {
      const events = await plane.call("GET", "/api/v1/namespaces/default/events");
      return JSON.stringify(events).includes("The rollout waits until all pods are ready");
    });
    assert.deepEqual(kubelet.deleted, []);
    kubelet.broken.clear();
    await waitFor("the rollout", () => kubelet.deleted.length > 0);
    assert.deepEqual(kubelet.deleted, [LAST]);
  });
});
