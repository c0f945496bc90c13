import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { Action } from "../../../../../src/gen/proglog/v1/access_service_pb.ts";
import type { Feature } from "../actor-context.ts";
import { tidyTopics } from "../topics.ts";

/** Creates the standing topics and the token of applications, for a run without an operator. */
export const FIXED_TOPICS: Feature = {
  counts: [],
  create(world) {
    const admin = world.cluster.addHost("operator").services(world.cluster.administratorToken);
    return {
      async prepare() {
        await tidyTopics(world, admin);
        world.applicationToken = await createApplicationToken(admin);
      },
      async run() {},
    };
  },
};

export async function createApplicationToken({ access }: ServerConnection): Promise<string> {
  const grants = [{ topic: "*", actions: [Action.PRODUCE, Action.DELETE, Action.CONSUME] }];
  return (await access.createToken({ name: "application", grants })).secret;
}
