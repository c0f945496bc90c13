import type { ActorContext, Feature } from "../actor-context.ts";
import { ATTACKS } from "../archive/attacks.ts";
import { Audit } from "../archive/audit.ts";
import { DAMAGE_TARGETS } from "../archive/damage.ts";
import { LAG_MS, Site } from "../archive/site.ts";
import { tidyTopics } from "../topics.ts";

const ROUNDS = 2;

/** Short enough for the servers to find damage within a run. */
export const VERIFY_INTERVAL_MS = 20_000;

/** The continuous archive is repaired within this time after the last fault. A failed verification is repeated after a minute. */
const REPAIR_MS = 60_000 + VERIFY_INTERVAL_MS;

/**
 * Attacks the archives in rounds. Each round runs up to three attacks at once, restores what they leave, waits until the
 * cluster reports that its archive is up to date, and restores again.
 *
 * @param names of the attacks to choose from
 */
export function archiveAttacks(names: readonly string[]): Feature {
  return {
    counts: [
      ...["of everything", "of everything --until", "by name", "by name --until"],
      ...["that accepts losses", "refused", "resumed", "after a repair", "beside damage"],
      "resumed in place",
      "to a time that verify offers",
    ]
      .map((what) => `restore ${what}`)
      .concat(DAMAGE_TARGETS.map((target) => `damaged ${target}`))
      .concat(names.map((name) => `attack ${name}`))
      .concat("time of a record planned", "damage found by verify", "intact archive verified")
      .map((what) => `archive: ${what}`),
    create(world) {
      const site = new Site(world);
      return {
        async prepare() {
          await tidyTopics(world, site.admin);
          world.applicationToken = await site.tokens.create(true);
          await site.tokens.create();
        },
        async run() {
          await letApplicationsWork(world, 1_000, 8_000);
          await site.insistOnBackup(site.manual);
          await recover(site);
          for (let round = 1; round <= ROUNDS; round += 1) {
            const attacks = chooseAttacks(world, names, round).map((name) => attack(site, name));
            await Promise.all([letApplicationsWork(world, 4_000, 20_000), ...attacks]);
            if (world.chance(0.3)) await new Audit(site, site.snapshot(site.continuous)).run();
            // Otherwise the archive must recover although its topics are idle.
            if (world.chance(0.5)) await letApplicationsWork(world, 1_000, 4_000);
            await recover(site);
            const audit = new Audit(site, site.snapshot(site.continuous));
            await audit.run();
            if (round === ROUNDS) await audit.checkEveryTime();
          }
          await site.insistOnBackup(site.manual);
          const audit = new Audit(site, site.snapshot(site.manual));
          await audit.run();
          await audit.checkEveryTime();
          world.isEnding = true;
        },
      };
    },
  };
}

/** Applications take most of the CPU time, so they pause while the model waits and restores. */
async function letApplicationsWork(
  world: ActorContext,
  minMs: number,
  maxMs: number,
): Promise<void> {
  world.isQuiet = false;
  await world.sleep(minMs, maxMs);
  world.isQuiet = true;
}

function chooseAttacks(world: ActorContext, all: readonly string[], round: number): string[] {
  const names = all.filter((name) => round === 1 || !ATTACKS[name]?.isCostly);
  if (names.length === 0) return [];
  const pick = () => world.pick(names);
  let first = pick();
  for (let left = 2; left > 0 && ATTACKS[first]?.isCostly; left -= 1) first = pick();
  if (ATTACKS[first]?.isSolo) return [first];
  const others = Array.from({ length: world.integer(0, 2) }, pick);
  return [...new Set([first, ...others.filter((name) => !ATTACKS[name]?.isSolo)])];
}

async function attack(site: Site, name: string): Promise<void> {
  site.world.trace(`attack ${name}`);
  await ATTACKS[name]?.run(site);
  site.world.trace(`end of attack ${name}`);
  site.world.count(`archive: attack ${name}`);
}

/** Waits until the cluster reports that the continuous archive is up to date. */
async function recover(site: Site): Promise<void> {
  const { world, continuous } = site;
  const assuredUs = continuous.assurances.findLast(({ isOfAll }) => isOfAll)?.fromUs ?? 0;
  if (continuous.damage.some(({ timeUs }) => timeUs >= assuredUs)) await world.sleep(REPAIR_MS);
  const fromUs = world.nowUs;
  await world.sleep(LAG_MS);
  await world.insist("bring the archive up to date", () => site.askStatus(fromUs), true);
}
