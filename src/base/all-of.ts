import { isFatal } from "./errors.ts";

/** Like `Promise.all`, but it rejects only when all work has ended, and with a fatal error if there is one. */
export async function allOf<const Work extends readonly Promise<unknown>[]>(...work: Work) {
  for (const result of await Promise.allSettled(work))
    if (result.status === "rejected" && isFatal(result.reason)) throw result.reason;
  return await Promise.all(work);
}
