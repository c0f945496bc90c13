// @tiers fast ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Topic } from "proglog";
import { type Simulation, simulate } from "proglog/testing";
import { eventually } from "../support/eventually.ts";
import { collectGarbage } from "../support/garbage.ts";
import { fromTier } from "../support/tier.ts";

// Goal: people can test their consumers against fail-overs, lost answers and leases that run out. Method: write such
// tests, and look at what they see.

test("an append whose answer is lost, or whose leader is killed, is there once", async () => {
  const texts = await simulate({}, async (simulation) => {
    const log = simulation.connect();
    const orders = await log.createTopic("orders");
    log.loseAnswer();
    assert.equal((await orders.append("first")).offset, 0);
    const leader = await simulation.leader("orders");
    const appended = orders.append("second");
    leader.kill();
    assert.equal(leader.isRunning, false);
    assert.equal((await appended).offset, 1);
    assert.notEqual(await simulation.leader("orders"), leader);
    return await textsOf(orders);
  });
  assert.deepEqual(texts, ["first", "second"]);
});

test("a reader that is disconnected for a moment misses no record", async () => {
  const texts = await simulate({ servers: 1 }, async (simulation) => {
    const orders = await simulation.connect().createTopic("orders");
    const reader = simulation.connect();
    const followed: string[] = [];
    const following = (async () => {
      for await (const record of reader.topic("orders").read({ follow: true })) {
        followed.push(record.text());
        if (record.text() === "second") return;
      }
    })();
    await simulation.sleep(1_000);
    reader.disconnect();
    await orders.append("first");
    await simulation.sleep(100);
    reader.reconnect();
    await orders.append("second");
    await following;
    return followed;
  });
  assert.deepEqual(texts, ["first", "second"]);
});

test("when a worker is cut off, its lease runs out, and another one gets the record", async () => {
  await simulate({ servers: 1 }, async (simulation) => {
    const orders = await simulation.connect().createQueue("orders", "billing");
    await orders.append("a");
    const lines: string[] = [];
    const work = (name: string, forMs: number) => {
      const log = simulation.connect();
      void log
        .topic("orders")
        .group("billing")
        .run(async (record, { attempt, signal }) => {
          lines.push(`${name} begins ${record.text()}, attempt ${attempt}`);
          await simulation.sleep(forMs);
          lines.push(`${name} ends${signal.aborted ? " too late" : ""}`);
        });
      return log;
    };
    const first = work("one", 60_000);
    await simulation.sleep(1_000);
    first.disconnect();
    work("two", 1_000);
    await simulation.sleep(120_000);
    assert.deepEqual(lines, [
      ...["one begins a, attempt 1", "two begins a, attempt 2", "two ends", "one ends too late"],
    ]);
  });
});

async function textsOf(topic: Topic): Promise<string[]> {
  const texts: string[] = [];
  for await (const record of topic.read()) texts.push(record.text());
  return texts;
}

/** Two workers and a program that appends, while things break. @returns what each of them saw */
async function disturbedRun(simulation: Simulation): Promise<readonly string[]> {
  const log = simulation.connect();
  const orders = await log.createQueue("orders", "billing");
  const handled: string[] = [];
  for (let number = 0; number < 2; number += 1) {
    const worker = simulation.connect().topic("orders").group("billing");
    void worker.run(
      async (record) => {
        await simulation.sleep(20);
        handled.push(record.text());
      },
      { concurrency: 2 },
    );
  }
  const disturbed = simulation.disturb(20_000);
  const sent: string[] = [];
  for (let number = 0; number < 20; number += 1) {
    const [key, value] = [`key ${number % 5}`, `${number}`];
    await orders.append({ key, value });
    sent.push(value);
    await simulation.sleep(900);
  }
  await disturbed;
  await simulation.sleep(60_000);
  const stored = await textsOf(orders);
  assert.deepEqual(stored, sent, "each record is stored once, in order");
  for (let key = 0; key < 5; key += 1) {
    const ofKey = (text: string) => Number(text) % 5 === key;
    const firsts = new Set(handled.filter(ofKey));
    assert.deepEqual([...firsts], sent.filter(ofKey), "each is handled, those of a key in order");
  }
  return [...handled, simulation.now().toISOString()];
}

test("the same seed gives the same run, whatever breaks in it", fromTier("ci"), async () => {
  const first = await simulate({ seed: 1 }, disturbedRun);
  assert.deepEqual(await simulate({ seed: 1 }, disturbedRun), first);
  assert.notDeepEqual(await simulate({ seed: 2, servers: 1 }, disturbedRun), first);
});

test(
  "a test that fails tells its seed, and one that waits in vain is ended",
  fromTier("ci"),
  async () => {
    const failing = simulate({ seed: 17, servers: 1 }, () => assert.equal(1, 2));
    await assert.rejects(failing, ({ name, message, stack }: Error) => {
      assert.equal(name, "AssertionError");
      assert.match(message, /1 !== 2\n+\(simulated with seed 17\)$/);
      assert.match(`${stack}`, /simulated with seed 17/);
      return true;
    });
    const waiting = simulate({ servers: 1 }, async (simulation) => {
      const orders = await simulation.connect().createTopic("orders");
      for await (const record of orders.read({ follow: true })) assert.fail(record.text());
    });
    await assert.rejects(waiting, /made no progress for 10 minutes.*\n.*seed 1/);
  },
);

test("the clock stands still for what is not simulated", async () => {
  await simulate({ servers: 1 }, async (simulation) => {
    const begin = simulation.now();
    const wait = () => new Promise<string>((resolve) => setTimeout(resolve, 20, "row"));
    assert.equal(await simulation.outside(wait), "row");
    assert.deepEqual(simulation.now(), begin);
    await simulation.sleep(300_000);
    assert.equal(simulation.now().getTime() - begin.getTime(), 300_000);
  });
});

test("bad input gets an error that says what to write", async () => {
  await assert.rejects(
    simulate({ seed: 0.5 }, () => {}),
    /expected a non-negative integer/,
  );
  await assert.rejects(
    simulate({ servers: 2 as 3 }, () => {}),
    /expected 1 or 3/,
  );
  await simulate({}, async (simulation) => {
    await assert.rejects(simulation.sleep(Number.NaN), /expected a finite, non-negative number/);
    await assert.rejects(simulation.leader("nothing"), /"nothing": the topic does not exist/);
  });
});

test(
  "days without work are skipped, and jobs, retries and sleeps keep their times",
  fromTier("ci"),
  async () => {
    const minutes = await simulate({}, async (simulation) => {
      const mails = await simulation
        .connect()
        .createQueue("mails", "g", { afterDeadLetter: "continue" });
      const startMs = simulation.now().getTime();
      const seen: number[] = [];
      const note = () => seen.push(Math.floor((simulation.now().getTime() - startMs) / 60_000));
      void mails.group("g").run((_, { retryAfter }) => {
        if (note() === 2) retryAfter("1m");
      });
      void simulation.sleep(86_400_000).then(note);
      const job = mails.group("g").job(await mails.append("remind", { delay: "3d" }));
      await simulation.sleep(4 * 86_400_000).then(note);
      assert.equal((await job.status()).state, "done");
      return seen;
    });
    assert.deepEqual(minutes, [1_440, 4_320, 4_321, 5_760]);
  },
);

test(
  "slow jobs that follow fast ones soon reach all handlers of a worker",
  fromTier("ci"),
  async () => {
    await simulate({ seed: 1 }, async (simulation) => {
      const jobs = await simulation.connect().createQueue("jobs", "g");
      let slowCount = 0;
      void jobs.group("g").run(
        async (record) => {
          if (record.text() === "fast") return;
          slowCount += 1;
          await simulation.sleep(10_000);
        },
        { concurrency: 50 },
      );
      for (const values of [Array(300).fill("fast"), Array(50).fill("slow")]) {
        await jobs.appendAll(values);
        await simulation.sleep(2_000);
      }
      assert.equal(slowCount, 50);
    });
  },
);

test(
  "a finished simulation is garbage, even if it has left calls open",
  fromTier("ci"),
  async () => {
    const finished = await simulate({}, async (simulation) => {
      const jobs = await simulation.connect().createQueue("jobs", "workers", {
        afterDeadLetter: "continue",
      });
      await jobs.latest(["key"]);
      const late = await jobs.append("late", { delay: "1h" });
      // These must not end with an unhandled rejection either.
      void jobs.group("workers").run(() => {});
      void jobs.group("workers").job(`0-${late.offset}`).wait();
      void jobs.read({ follow: true }).next();
      await simulation.sleep(1_000);
      return new WeakRef(simulation);
    });
    await eventually("the simulation to be collected", async () => {
      await collectGarbage();
      return finished.deref() === undefined;
    });
  },
);
