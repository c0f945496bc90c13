/** The guide's Spring application adds partitions and works a queue, and its failed job is retried in the console. */
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { EXECUTABLE } from "../../../../support/child-process/server.ts";
import { withChromium } from "../../browser/chromium.ts";
import { buildApplication } from "./java.ts";
import { recipeSuite } from "./recipe-suite.ts";
import { recipe, runShell, writeRecipe } from "./recipes.ts";
import { numbered, produceLines } from "./records.ts";
import { findLeaders } from "./requests.ts";

export const SPRING = ["org.springframework.boot:spring-boot-starter-kafka:4.2.1"];
const MAILER = join(import.meta.dirname, "../java/Mailer.java");

const ORDER_COUNT = 10;
/** The keys of each partition. The last two partitions are those that the application adds. */
const CUSTOMERS = [["ada", "bob"], ["cy"], ["dee"], ["eve", "fay"]];
const FAILING = { customer: "eve", order: 4 };
const PAGE_MS_MAX = 120_000;

export const SPRING_SUITE = recipeSuite("spring", async (run) => {
  const { dir, proglog, programs } = run;
  const java = await buildApplication("spring", SPRING, [writeRecipe("Shop.java", run), MAILER]);
  const enqueue = async (partition: number) => {
    const jobs = CUSTOMERS[partition]?.flatMap((customer) => jobsOf(customer)) ?? [];
    await produceLines(proglog, "orders", jobs, ["-K:", "-p", `${partition}`]);
  };
  const checkSent = async (isRetried: boolean) => {
    const sent = readFileSync(programs.outputOf("shop"), "utf8").match(/(?<=^sent ).*/gm) ?? [];
    for (const customer of CUSTOMERS.flat()) {
      // A job is repeated if its acknowledgement is lost, but never after the next one.
      const own = sent
        .filter((job) => job.startsWith(customer))
        .filter((job, at, all) => job !== all[at - 1]);
      const jobs = jobsOf(customer);
      const failed = customer === FAILING.customer ? jobs.splice(FAILING.order, 1) : [];
      assert.deepEqual(own, isRetried ? [...jobs, ...failed] : jobs);
    }
  };

  const PATH = [dirname(EXECUTABLE), process.env["PATH"]].join(delimiter);
  await runShell(recipe("queue.sh", run), { PATH, PROGLOG_SERVER: proglog });
  await Promise.all([0, 1].map(enqueue));
  const outage = join(dir, "outage");
  writeFileSync(outage, "");
  programs.start("shop", java, [
    `-Doutage.file=${outage}`,
    `-Doutage.job=${FAILING.customer}:${FAILING.order}`,
    `-Dspring.config.location=${writeRecipe("application.properties", run)}`,
    "shop.Shop",
  ]);
  await programs.eventually("the new partitions", async () => {
    for (const { address } of run.cluster.nodes)
      assert.equal((await findLeaders(address, ["orders"])).partitions.length, CUSTOMERS.length);
  });
  await Promise.all([2, 3].map(enqueue));
  await programs.eventually("all jobs but the failed one", () => checkSent(false));

  await withChromium(async (browser) => {
    const page = await browser.newPage();
    page.setDefaultTimeout(PAGE_MS_MAX);
    await page.goto(`http://${proglog}/`);
    await page.getByRole("link", { name: "Groups" }).click();
    await page.getByRole("link", { name: "mailer" }).click();
    await page.getByRole("link", { name: "Dead letters 1" }).click();
    await page.getByRole("article").getByText(FAILING.customer).first().waitFor();
    await checkSent(false);
    await page.screenshot({ path: join(dir, "dead-letter.png"), fullPage: true });
    rmSync(outage);
    await page.getByRole("button", { name: "Retry all 1" }).click();
    await page.getByText("This group has no dead letters.").waitFor();
  });
  await programs.eventually("the retried job", () => checkSent(true));
});

function jobsOf(customer: string): string[] {
  return numbered(ORDER_COUNT, (order) => `${customer}:${order}`);
}
