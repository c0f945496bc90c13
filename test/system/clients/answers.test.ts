// @tiers release
// @runtimes node
// @needs chromium

import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrowserContext, Page } from "playwright-core";
import { connect } from "proglog";
import { collect } from "../sim/product/collect.ts";
import { withChromium } from "./browser/chromium.ts";
import { answerTo, startExample } from "./support/answers-example.ts";
import {
  type ChatUser,
  checkBackend,
  checkRpcs,
  checkStreams,
  FORGED,
} from "./support/chat-routes.ts";

// Goal: examples/answers is fit for end users. Method: the example runs as its README says, on three servers. Two users ask
// a question in Chromium, and the leader is killed while both answers are unfinished. Then each tries to reach the other's,
// and one stops a further answer.

const WAIT_MS_MAX = 60_000;

async function signInAndAsk(
  browser: BrowserContext,
  origin: string,
  name: string,
  password: string,
) {
  const page = await browser.newPage();
  page.setDefaultTimeout(WAIT_MS_MAX);
  await page.goto(origin);
  await page.getByLabel("Name").fill(name);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Sign in" }).click();
  await whenReady(page);
  await page.getByLabel("Question").fill(`Who is ${name}?`);
  const asked = page.waitForRequest(`${origin}/api/chat`);
  await page.getByRole("button", { name: "Ask" }).click();
  const request = await asked;
  return {
    name,
    page,
    jwt: request.headers()["authorization"]?.replace("Bearer ", "") ?? "",
    id: request.postDataJSON().id,
    answer: answerTo(`Who is ${name}?`),
  } satisfies ChatUser;
}

const whenReady = (page: Page) => page.getByRole("status").filter({ hasText: "Ready" }).waitFor();

const whenCounted = ({ page }: ChatUser, number: number) =>
  page.locator(".assistant", { hasText: ` ${number}, ` }).waitFor();

async function checkChat({ page, name, answer }: ChatUser): Promise<void> {
  await whenReady(page);
  const messages = await page.getByRole("log").locator("p").allTextContents();
  assert.deepEqual(messages, [`Who is ${name}?`, answer]);
}

async function checkStop(origin: string, user: ChatUser, other: ChatUser): Promise<void> {
  const { page } = user;
  const stop = async (id: string, { jwt }: ChatUser) => {
    const init = { method: "POST", headers: { authorization: `Bearer ${jwt}` } };
    return (await (await fetch(`${origin}/api/chat/${id}/stop`, init)).json()) as unknown;
  };
  await page.getByLabel("Question").fill("Stop me.");
  const asked = page.waitForRequest(`${origin}/api/chat`);
  await page.getByRole("button", { name: "Ask" }).click();
  const { id } = (await asked).postDataJSON();
  const answer = page.locator(".assistant", { hasText: /Stop me.* 3, / });
  await answer.waitFor();
  assert.deepEqual(await stop(id, other), { isStopped: false });
  assert.deepEqual(await stop(user.id, user), { isStopped: false });
  await page.getByRole("button", { name: "Stop" }).click();
  for (const isReloaded of [false, true]) {
    if (isReloaded) await page.reload();
    await whenReady(page);
    assert.match((await answer.textContent()) ?? "", /: 1, 2, 3, +\[stopped]$/);
  }
  assert.deepEqual(await stop(id, user), { isStopped: true });
}

test("two users resume their answers through a leader kill, and neither can reach the other's", async (t) => {
  const { cluster, origin, releaseAnswers } = await startExample(t);
  await withChromium(async (browser) => {
    const users = await Promise.all([
      signInAndAsk(browser, origin, "ann", "apple"),
      signInAndAsk(browser, origin, "ben", "banana"),
    ]);
    const [ann, ben] = users;

    // Ann reloads before the kill, and keeps her connection. Ben reloads during the failover.
    await whenCounted(ann, 3);
    await ann.page.reload();
    await Promise.all(users.map((user) => whenCounted(user, 10)));
    await (await cluster.leaderOf("chats")).kill();
    releaseAnswers();
    await ben.page.reload();
    await Promise.all(users.map(checkChat));

    // Ann calls the new leader, and Ben a server that forwards to it.
    const leader = await cluster.leaderOf("chats");
    const follower = await cluster.followerOf("chats");
    const check = async (address: string, user: ChatUser, other: ChatUser) => {
      await checkRpcs(`http://${address}`, user, other);
      await checkStreams(`http://${address}`, user, other);
      await checkBackend(origin, user, other);
    };
    await Promise.all([check(leader.address, ann, ben), check(follower.address, ben, ann)]);

    await checkStop(origin, ann, ben);

    const log = connect(`http://${leader.address}`, { token: leader.adminToken });
    const records = await collect(log.topic("chats").read());
    await log.close();
    const isStray = (record: (typeof records)[0]) =>
      record.isDeletion || record.text().includes(FORGED);
    assert.ok(records.length > 0);
    assert.deepEqual(records.filter(isStray), []);
  });
});
