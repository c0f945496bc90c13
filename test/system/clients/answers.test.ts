// @tiers release
// @runtimes node
// @needs chromium

import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrowserContext, Page } from "playwright-core";
import { connect } from "proglog";
import { eventually } from "../../support/eventually.ts";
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
// and one stops a further answer. In a second run, a user scrolls back and deletes a chat while another tab shows the list.

const WAIT_MS_MAX = 60_000;

async function signIn(browser: BrowserContext, origin: string, name: string, password: string) {
  const page = await browser.newPage();
  page.setDefaultTimeout(WAIT_MS_MAX);
  await page.goto(origin);
  await page.getByLabel("Name").fill(name);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Sign in" }).click();
  await whenReady(page);
  return page;
}

async function signInAndAsk(
  browser: BrowserContext,
  origin: string,
  name: string,
  password: string,
) {
  const page = await signIn(browser, origin, name, password);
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

async function ask(page: Page, question: string, isStopped = true): Promise<void> {
  await whenReady(page);
  await page.getByLabel("Question").fill(question);
  await page.getByRole("button", { name: "Ask" }).click();
  await page.locator(".assistant", { hasText: `${question} I count to 100: 1, 2, 3, ` }).waitFor();
  if (isStopped) await page.getByRole("button", { name: "Stop" }).click();
}

async function whenListed(page: Page, titles: readonly string[]): Promise<void> {
  const listed = async () => `${await page.getByRole("listitem").allTextContents()}`;
  await eventually("the list of chats", listed, { is: `${titles}` });
}

test("a user lists, scrolls and deletes their own chats, and those of another user remain", async (t) => {
  const { cluster, origin, releaseAnswers } = await startExample(t);
  releaseAnswers();
  const leader = await cluster.leaderOf("chats");
  const log = connect(`http://${leader.address}`, { token: leader.adminToken });
  t.after(() => log.close());
  await withChromium(async (browser) => {
    const watcher = await signIn(browser, origin, "ann", "apple");
    await watcher.getByText("No chats yet").waitFor();
    const [ann, ben] = await Promise.all([
      signInAndAsk(browser, origin, "ann", "apple"),
      signInAndAsk(browser, origin, "ben", "banana"),
    ]);
    await Promise.all([ann, ben].map(checkChat));
    const { page } = ann;
    await Promise.all([
      page.waitForEvent("load"),
      page.getByRole("button", { name: "New chat" }).click(),
    ]);
    const questions = [1, 2, 3, 4].map((number) => `Stop me, secret ${number}.`);
    for (const question of questions) await ask(page, question);
    await whenListed(watcher, ["Stop me, secret 4.", "Who is ann?"]);
    await whenListed(ben.page, ["Who is ben?"]);

    await page.reload();
    await whenReady(page);
    await whenListed(page, ["Stop me, secret 4.", "Who is ann?"]);
    assert.deepEqual(await page.locator(".user").allTextContents(), questions.slice(1));
    const earlier = page.getByRole("button", { name: "Show earlier messages" });
    await earlier.click();
    await page.locator(".assistant", { hasText: /secret 1.*stopped/ }).waitFor();
    assert.deepEqual(await page.locator(".user").allTextContents(), questions);
    assert.ok(await earlier.isHidden());

    // The backend deletes only among the caller's own keys.
    const url = `${origin}/api/chats/${new URL(ben.page.url()).hash.slice(1)}`;
    const headers = { authorization: `Bearer ${ann.jwt}` };
    assert.equal((await fetch(url, { method: "DELETE", headers })).status, 204);

    // The last answer is still being written.
    await ask(page, "Stop me, secret 5.", false);
    page.once("dialog", (dialog) => dialog.accept());
    await Promise.all([
      page.waitForEvent("load"),
      page.getByRole("button", { name: "Delete chat" }).click(),
    ]);
    for (const one of [page, watcher]) await whenListed(one, ["Who is ann?"]);
    for (const name of ["chats", "prompts"]) {
      const topic = log.topic(name);
      const records = await collect(topic.read());
      const keys = records
        .filter((record) => record.text().includes("secret"))
        .map(({ key }) => key);
      assert.ok(keys.length >= 5);
      for (const key of keys) {
        const left = await collect(topic.read({ key }));
        assert.deepEqual(
          left.map(({ isDeletion }) => isDeletion),
          [true],
        );
      }
    }
    await Promise.all([
      page.waitForEvent("load"),
      page.getByRole("link", { name: "Who is ann?" }).click(),
    ]);
    await ben.page.reload();
    await Promise.all([ann, ben].map(checkChat));
    await whenListed(ben.page, ["Who is ben?"]);
  });
});
