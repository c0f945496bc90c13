/** The operations "start" and "events" of ../driver.ts. */
import { setTimeout as pause } from "node:timers/promises";
import { describe } from "./serve.js";

const PAUSE_MS = 500;

const noted = [];

export const events = async () => ({ events: noted.splice(0) });

/**
 * @param send gets a partition and a value, and waits for the result
 * @param consume runs a consumer until it fails, and passes each value to its argument
 */
export function startApplication({ topic, partitions }, send, consume) {
  const note = (kind, text) => noted.push({ topic, kind, text, time: Date.now() });
  const repeat = async (role, step) => {
    for (let number = 0; ; number += 1) {
      await step(number).catch((error) => note(`${role} error`, describe(error)));
      await pause(PAUSE_MS);
    }
  };
  void repeat("producer", async (number) => {
    await send(number % partitions, Buffer.from(`${number}`));
    note("sent", `${number}`);
  });
  void repeat("consumer", () => consume((value) => note("received", `${value}`)));
  return {};
}
