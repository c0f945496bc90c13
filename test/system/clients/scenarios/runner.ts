/** Performs the steps of one scenario for one language. */

import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { AnyRecord } from "proglog";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/free-port.ts";
import type { DriverProcess } from "./driver-process.ts";
import { byKey, checkRecords, Handlings, Operation } from "./operation.ts";
import { assertMatch, show, substitute } from "./patterns.ts";
import { Proxies } from "./proxy.ts";
import type { Fields, Language, NewRecord, Outcome, Request, Scenario, Step } from "./scenario.ts";
import { BATCH_RECORDS_MAX, PATIENCE_MS, serverFaultOf, valuesOf } from "./scenario.ts";
import { type Party, PUBLIC_PREFIX, type Servers } from "./servers.ts";
import { startStaleServer } from "./stale-server.ts";
import { Supervisor } from "./supervisor.ts";

const GROUP = "workers";
/** The interval doubles, so that polling does not slow down a busy machine further. */
const POLL_MS_MIN = 50;
const POLL_MS_MAX = 800;
const STEP_MS_MAX = Number(process.env["STEP_MS_MAX"] ?? PATIENCE_MS);
/** Three times as many forwarded calls as a client needs to look for the leader. */
const FORWARDED_CALLS = 12;

export interface Setting {
  readonly servers: Servers;
  readonly party: Party;
  readonly drivers: ReadonlyMap<Language, DriverProcess>;
  readonly language: Language;
}

let runCount = 0;

export async function runScenario(scenario: Scenario, setting: Setting): Promise<void> {
  runCount += 1;
  const topic = `${scenario.isPublic ? PUBLIC_PREFIX : ""}${setting.language}-${runCount}`;
  const run = new Run(setting, topic, await Proxies.start(setting.servers.addresses));
  try {
    await run.prepare(scenario);
    for (const step of [{ op: "connect", ...scenario.connect }, ...scenario.steps]) {
      await run.perform(step);
    }
    await run.closeClients();
  } catch (error) {
    setting.servers.hasFailures = true;
    throw error;
  } finally {
    setting.party.leave();
    await run.cleanUp();
  }
}

class Run {
  readonly #setting: Setting;
  readonly #servers: Servers;
  readonly #topic: string;
  readonly #proxies: Proxies;
  readonly #saved: Record<string, unknown>;
  readonly #clients = new Map<string, DriverProcess>();
  readonly #started = new Map<string, Operation>();
  readonly #handlings = new Handlings();
  #stale: Awaited<ReturnType<typeof startStaleServer>> | undefined;
  /** The proxies of the step `addresses`. */
  #listed: Proxies | undefined;
  #commitOpen: (() => Promise<unknown>) | undefined;
  #routedCount = 0;
  #isOver = false;
  /** Why the step that is being repeated has not succeeded yet. */
  #obstacle = "";

  constructor(setting: Setting, topic: string, proxies: Proxies) {
    this.#setting = setting;
    this.#servers = setting.servers;
    this.#topic = topic;
    this.#proxies = proxies;
    const { urls, tlsFiles } = setting.servers;
    this.#saved = {
      topic,
      output: `${topic}-output`,
      advertised: urls,
      tls: tlsFiles,
      inOneHourMs: Date.now() + 3_600_000,
    };
  }

  async prepare(scenario: Scenario): Promise<void> {
    const { topic = {}, group, output } = scenario;
    // With `keep`, the client may repeat a call that has timed out.
    const { admin } = this.#servers;
    if (topic) await admin.createTopic(this.#topic, { ...topic, ifExists: "keep" });
    if (output)
      await admin.createTopic(`${this.#saved["output"]}`, { ...output, ifExists: "keep" });
    if (group) await admin.createGroup(this.#topic, GROUP, { ...group, ifExists: "keep" });
    if (serverFaultOf(scenario)) await this.#servers.lead(this.#topic);
  }

  async perform(step: Step): Promise<void> {
    const late = Promise.withResolvers<never>();
    this.#obstacle = "";
    const onLate = () => late.reject(new Error(`It did not finish. ${this.#obstacle}`));
    // The runs for which a step waits have their own limits.
    const timer = "together" in step ? undefined : setTimeout(onLate, STEP_MS_MAX);
    try {
      await Promise.race([late.promise, this.#dispatch(substitute(step, this.#saved))]);
    } catch (error) {
      const ends = [...this.#started].flatMap(([name, { ended }]) =>
        ended ? [`${name} has ended with ${show(ended)}`] : [],
      );
      const message = [`Step ${show(step).slice(0, 400)}`, ...ends, (error as Error).message].join(
        "\n",
      );
      throw Object.assign(new Error(message), { stack: message });
    } finally {
      clearTimeout(timer);
    }
  }

  /** Every scenario also checks that its clients close, with whatever they still have in progress. */
  async closeClients(): Promise<void> {
    for (const operation of this.#started.values()) operation.serve();
    for (const client of [...this.#clients.keys()]) await this.perform({ op: "close", client });
  }

  async cleanUp(): Promise<void> {
    this.#isOver = true;
    for (const operation of this.#started.values()) operation.serve();
    for (const [client, driver] of this.#clients) {
      driver.send({ op: "close", client: `${this.#topic}/${client}` });
    }
    this.#stale?.close();
    await this.#listed?.set("refuse");
    await this.#proxies.set("refuse");
  }

  async #dispatch(step: Step): Promise<unknown> {
    if ("op" in step) {
      return await (step.repeats ? this.#repeat(() => this.#request(step)) : this.#request(step));
    }
    if ("finish" in step) return this.#save(step, await this.#named(step.finish).finish(step));
    if ("pending" in step) return assert.equal(this.#named(step.pending).ended, undefined);
    if ("cancel" in step) {
      await this.#named(step.cancel).cancel();
      return step.waits ?? (await this.#named(step.cancel).whenCanceled());
    }
    if ("next" in step) {
      const event = await this.#named(step.next).next();
      assertMatch(event, step.event ?? {});
      return this.#save(step, event);
    }
    if ("seen" in step) return assertMatch(this.#named(step.seen).events, step.events);
    if ("receive" in step) {
      const events: Fields[] = [];
      const { length } = "values" in step ? step.values : step.byKey;
      while (events.length < length) events.push(await this.#named(step.receive).next());
      return checkRecords(events, step);
    }
    if ("reply" in step) return this.#named(step.reply).reply(step.with);
    if ("serve" in step) return step.serve.map((name) => this.#named(name).serve());
    if ("hold" in step) return step.hold.map((name) => this.#named(name).hold());
    if ("handled" in step) {
      const until = { lag: 0, inFlightRecords: 0, isIncomplete: false };
      await this.#dispatch({ admin: "getGroup", args: [this.#topic, GROUP], until });
      return this.#handlings.check(step.handled, step.mayRepeat === true);
    }
    if ("supervise" in step) return await this.#supervise(step);
    if ("given" in step) {
      const topic = this.#servers.log.topic(this.#topic);
      for (let at = 0; at < step.given.length; at += BATCH_RECORDS_MAX)
        await topic.appendAll(step.given.slice(at, at + BATCH_RECORDS_MAX) as readonly AnyRecord[]);
      return;
    }
    if ("leaveOpen" in step) {
      this.#commitOpen = await this.#servers.leaveOpen(this.#topic, step.leaveOpen);
      return;
    }
    if ("commitOpen" in step) return void (await (this.#commitOpen ?? assert.fail())());
    if ("stored" in step) return await this.#checkStored(step.stored);
    if ("storedAtLeast" in step) return await this.#read(step.storedAtLeast);
    if ("admin" in step) {
      const method = this.#servers.admin[step.admin] as (...args: unknown[]) => Promise<unknown>;
      const call = () => method.call(this.#servers.admin, ...step.args);
      if (step.until === undefined) return this.#save(step, await call());
      return await this.#repeat(async () => assertMatch(await call(), step.until));
    }
    if ("createToken" in step) {
      const name = `${this.#topic}-${step.as}`;
      const { secret } = await this.#servers.admin.createToken(name, step.createToken);
      await this.#servers.whenAccepted(secret);
      return this.#save(step, { name, secret });
    }
    if ("proxy" in step) {
      if (step.proxy === "drop-responses") return this.#proxies.dropResponses(step.afterBytes);
      if (step.proxy !== "silence") return await this.#proxies.set(step.proxy);
      return this.#proxies.silence(step.of ? await this.#servers.leaderOf(this.#topic) : 0);
    }
    if ("addresses" in step) return await this.#setAddresses(step);
    if ("relayedBytes" in step) {
      const [bytes, [min, max]] = [this.#proxies.relayedBytes, step.relayedBytes];
      return assert.ok(bytes >= min && bytes <= max, `The proxy has relayed ${bytes} bytes`);
    }
    if ("request" in step) {
      if (step.request === "hold") return this.#proxies.hold(step.containing ?? `${this.#topic}~0`);
      if (step.request === "release") return this.#proxies.release();
      await eventually("the proxy to hold a request", () => this.#proxies.isHolding);
      return;
    }
    if ("repeat" in step) {
      return await this.#repeat(async () => {
        for (const one of step.repeat) await this.#dispatch(one);
      });
    }
    if ("route" in step) return await this.#checkRoute(step.route);
    if ("together" in step) return await this.#setting.party.arrive(step.together, this.#topic);
    return await pause(step.pauseMs);
  }

  async #request(step: Request): Promise<void> {
    const { ok, error, events, values, byKey, as, start, repeats, language, via, ...fields } = step;
    const client = `${step["client"] ?? "main"}`;
    const { drivers, language: own } = this.#setting;
    let defaults: Fields = { topic: this.#topic, group: GROUP };
    if (step.op === "connect") {
      this.#clients.set(client, drivers.get((language as Language) ?? own) as DriverProcess);
      defaults = {
        urls: await this.#urls(via),
        token: this.#servers.token,
        timeoutMs: PATIENCE_MS,
      };
    }
    const driver = this.#clients.get(client) as DriverProcess;
    const all = { ...defaults, ...fields, client: `${this.#topic}/${client}` };
    const request = Object.fromEntries(Object.entries(all).filter(([, value]) => value !== null));
    const operation = new Operation(driver, request, this.#handlings);
    if (step.op === "connect" && error) this.#clients.delete(client);
    if (start === undefined) this.#save(step, await operation.finish(step));
    else this.#started.set(start, operation);
  }

  async #supervise(step: Extract<Step, { fatalValue: string }>): Promise<void> {
    const { urls, token } = this.#servers;
    const requests = [
      { op: "connect", client: "main", urls, token, timeoutMs: PATIENCE_MS },
      { op: "work", client: "main", topic: this.#topic, group: GROUP, ...step.supervise },
    ];
    const driver = this.#clients.get("main") as DriverProcess;
    const supervisor = new Supervisor(driver, requests, step.fatalValue);
    try {
      await this.#dispatch({ admin: "getGroup", args: [this.#topic, GROUP], until: { lag: 0 } });
    } finally {
      supervisor.stop();
    }
    assert.ok(supervisor.crashCount <= step.crashesMax, `${supervisor.crashCount} crashes`);
  }

  async #setAddresses({ addresses }: Extract<Step, { addresses: unknown }>): Promise<void> {
    const own = this.#servers.addresses[0] as string;
    const other = await this.#servers.otherCluster(this.#topic);
    const byName = { own, other, silent: own, dead: `127.0.0.1:${await freePort()}` };
    const targets = addresses.map((name) => byName[name]);
    this.#listed ??= await Proxies.start(targets);
    this.#listed.addresses = targets;
    await this.#listed.set("pass");
    for (const [at, name] of addresses.entries()) if (name === "silent") this.#listed.silence(at);
  }

  async #urls(via: unknown): Promise<readonly unknown[]> {
    const { urls } = this.#proxies;
    if (via === "addresses") return this.#listed?.urls ?? [];
    if (via === "tls") return [await this.#servers.tlsUrl()];
    if (via === "limited") return [await this.#servers.limitedUrl()];
    if (via === "unarchived") return [await this.#servers.unarchivedUrl()];
    if (via === "released") return [await this.#servers.releasedUrl()];
    if (via === "proxy-first") return [...urls, ...this.#servers.urls];
    if (via === "stale" || via === "stale-first") {
      this.#stale ??= await startStaleServer(
        this.#setting.language === "typescript" ? "http1" : "http2",
      );
      return [this.#stale.url, ...(via === "stale" ? [] : urls)];
    }
    if (via === "follower" || via === "follower-first") {
      const follower = urls[await this.#servers.followerOf(this.#topic)];
      return via === "follower" ? [follower] : [...new Set([follower, ...urls])];
    }
    return via === "dead-first" ? [`http://127.0.0.1:${await freePort()}`, ...urls] : urls;
  }

  #named(name: string): Operation {
    return this.#started.get(name) ?? assert.fail(`No request was started as ${name}`);
  }

  #save({ as }: Outcome, value: unknown): void {
    if (as !== undefined) this.#saved[as] = value;
  }

  async #repeat<T>(attempt: () => Promise<T>): Promise<T> {
    for (let pollMs = POLL_MS_MIN; ; pollMs = Math.min(2 * pollMs, POLL_MS_MAX)) {
      try {
        return await attempt();
      } catch (error) {
        if (this.#isOver) throw error;
        this.#obstacle = (error as Error).message;
        await pause(pollMs);
      }
    }
  }

  /** Reads the topic once it has this many records. */
  #read(count: number): Promise<(NewRecord & { partition: number | undefined })[]> {
    return this.#repeat(async () => {
      const records = [];
      for await (const record of this.#servers.log.topic(this.#topic).read()) {
        const key = new TextDecoder().decode(record.key);
        records.push({ key, value: record.text(), partition: record.partition });
      }
      assert.ok(records.length >= count, `The topic has only ${show(valuesOf(records))}`);
      return records;
    });
  }

  async #checkStored(expected: readonly NewRecord[]): Promise<void> {
    const records = await this.#read(expected.length);
    if (records[0]?.partition === undefined) assertMatch(valuesOf(records), valuesOf(expected));
    else assert.deepEqual(byKey(records), byKey(expected));
  }

  async #checkRoute(expected: "advertised" | "listed" | "forwarded"): Promise<void> {
    const leader = await this.#servers.leaderOf(this.#topic);
    for (let count = 0; expected !== "forwarded" || count < FORWARDED_CALLS; count += 1) {
      const value = `which way does record ${this.#routedCount++} go?`;
      await this.#request({ op: "append", record: { value } });
      const receiver = this.#proxies.receiverOf(value);
      if (receiver === -1) return assert.equal("advertised", expected);
      if (receiver === leader) return assert.equal("listed", expected);
      // The client looks for the leader in the background.
      await pause(POLL_MS_MIN);
    }
  }
}
