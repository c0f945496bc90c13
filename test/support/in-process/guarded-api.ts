import type { TestContext } from "node:test";
import { AccessControl } from "../../../src/access/access-control.ts";
import { type AccessCommand, NO_LIMITS, newSecret } from "../../../src/access/access-state.ts";
import { type Action, actionsOf } from "../../../src/access/grants.ts";
import type { LogFields, Logger } from "../../../src/base/environment.ts";
import type { HttpLimits } from "../../../src/http/limits.ts";
import { SystemClock, SystemRandom } from "../../../src/platform/runtime.ts";
import { FakeCluster } from "../fake-cluster.ts";
import { type Api, type ApiOptions, startApi } from "./api.ts";

const clock = new SystemClock();
const random = new SystemRandom();

export interface GuardedApi extends Api {
  readonly cluster: FakeCluster;
  readonly lines: { readonly message: string; readonly fields: LogFields }[];
  /** Makes a token. @returns what its holder sends */
  token(name: string, topic: string, ...actions: Action[]): Promise<Record<string, string>>;
  change(command: AccessCommand): Promise<unknown>;
}

/**
 * The API with a guard, over topics in memory. Access is open until the first token or grant.
 * @param isProven every connection counts as one of a server
 */
export async function startGuarded(
  t: TestContext,
  options: ApiOptions = {},
  portLimits: Partial<HttpLimits> = {},
  isProven = false,
): Promise<GuardedApi> {
  const cluster = new FakeCluster("n1");
  const control = new AccessControl({
    clock,
    cluster: () => cluster.access,
    administrator: () => undefined,
  });
  const trust = {
    isConfigured: true,
    refusalOf: () => undefined,
    isProven: () => isProven,
    introduce: async () => {},
  };
  const lines: { message: string; fields: LogFields }[] = [];
  const note = (message: string, fields: LogFields = {}) => lines.push({ message, fields });
  const logger: Logger = { debug() {}, info: note, warn: note, error: note };
  const api = await startApi(
    t,
    {
      cluster,
      access: { control, trust, random },
      logger,
      metrics: async () => "up 1\n",
      ...options,
    },
    { limits: portLimits },
  );
  for (const name of ["orders", "orders-eu", "payments"]) await api.topics.create(name, {});
  return {
    ...api,
    cluster,
    lines,
    change: (command) => cluster.changeAccess(command),
    async token(name, topic, ...actions) {
      const { secret, hash } = newSecret(random);
      await cluster.changeAccess({
        kind: "createToken",
        name,
        hash,
        expireTimeUs: 0,
        limits: NO_LIMITS,
        grants: [{ actions: actionsOf(actions), topic }],
      });
      return { authorization: `Bearer ${secret}` };
    },
  };
}
