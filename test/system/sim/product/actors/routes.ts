import type { Feature } from "../actor-context.ts";

const CLIENTS = { library: "the library", command: "a command" } as const;

/** The clients of the other actors call leaders directly. This counts it, so that their checks are known to cover it. */
export const ROUTES: Feature = {
  counts: Object.values(CLIENTS).map((client) => `direct call by ${client}`),
  create: (world) => ({
    async run() {},
    async finish() {
      for (const { directCounts } of world.cluster.hosts) {
        for (const kind of ["library", "command"] as const) {
          if (directCounts[kind] > 0)
            world.count(`direct call by ${CLIENTS[kind]}`, directCounts[kind]);
        }
      }
    },
  }),
};
