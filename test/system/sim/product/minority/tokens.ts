import { createClient } from "@connectrpc/connect";
import { Action } from "../../../../../src/gen/proglog/v1/access_service_pb.ts";
import { LogService } from "../../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency } from "../../../../../src/gen/proglog/v1/record_pb.ts";
import { METADATA } from "../../../../../src/kafka/gen/messages.ts";
import { KafkaClient } from "../kafka/client.ts";
import { REQUEST_TIMEOUT_MS } from "./request-timeout.ts";
import { BUSY, type Check, type Stage } from "./stage.ts";

/** The bound that docs/operations/security.md states. */
const REVOCATION_MS = 10_000;

/** A frozen server responds when it is thawed, before it has heard from its peers. */
const PATIENT = { timeoutMs: REQUEST_TIMEOUT_MS };

const GRANTS = [{ topic: BUSY, actions: [Action.CONSUME] }];

/** No server calls a token invalid once its creation is acknowledged. */
export const newTokens: Check = (stage) => {
  const { world, faults } = stage;
  const { create } = administrator(stage);
  const check = async (address: string, secret: string) => {
    const holder = holderAt(stage, address, secret);
    const { isRejected } = await holder.use();
    holder.close();
    if (isRejected) world.report(`${address} calls a new token revoked (${faults})`);
    world.count("minority: new token checked");
  };
  return world.repeat(2_000, 8_000, async () => {
    const { secret } = await create("new");
    for (const { address } of world.cluster.machines) world.spawn(check(address, secret));
  });
};

/** No server accepts a token after the bound, even on a Kafka connection that was authenticated before. */
export const revokedTokens: Check = async (stage) => {
  const { world, faults } = stage;
  const { create, revoke } = administrator(stage);
  const check = async (holder: ReturnType<typeof holderAt>) => {
    await world.sleep(REVOCATION_MS);
    const { isAccepted } = await holder.use();
    holder.close();
    if (isAccepted)
      world.report(
        `${holder.address} accepts a token ${REVOCATION_MS} ms after its revocation (${faults})`,
      );
    world.count("minority: revoked token checked");
  };
  while (!world.isEnding) {
    const { name, secret } = await create("old");
    const holders = world.cluster.machines.map(({ address }) => holderAt(stage, address, secret));
    const useValid = async (holder: (typeof holders)[0]) => {
      if ((await holder.use()).isAccepted) world.count("minority: valid token accepted");
    };
    for (const holder of holders) world.spawn(useValid(holder));
    await world.sleep(2_000, 8_000);
    await revoke(name);
    for (const holder of holders) world.spawn(check(holder));
  }
};

function administrator({ world, hosts, progress }: Stage) {
  const { access } = world.pick(hosts).services(world.cluster.administratorToken);
  let count = 0;
  return {
    create: (prefix: string) =>
      progress.call("admin call", "CreateToken", async () => {
        count += 1;
        const name = `${prefix}-${count}`;
        return { name, secret: (await access.createToken({ name, grants: GRANTS })).secret };
      }),
    revoke: (name: string) =>
      progress.complete("admin call", "RevokeToken", async () => {
        const { failure } = await world.attempt(() => access.revokeToken({ name }));
        return failure?.reason === "TOKEN_NOT_FOUND" ? undefined : failure?.message;
      }),
  };
}

/** Uses a token at one server with both protocols, in requests that need no leader. */
function holderAt({ world, hosts }: Stage, address: string, secret: string) {
  const host = world.pick(hosts);
  const log = createClient(LogService, host.connection(`http://${address}`, secret).transport);
  const kafka = new KafkaClient(world, host, secret);
  const read = {
    topic: `${BUSY}~0`,
    start: { case: "offset", value: 0n },
    maxRecords: 1,
    consistency: ReadConsistency.COMMITTED,
  } as const;
  return {
    address,
    close: () => kafka.close(),
    async use() {
      const [{ failure }, metadata] = await Promise.all([
        world.attempt(() => log.consume(read, PATIENT)),
        kafka.call(address, METADATA, { topics: [{ name: BUSY }] }, PATIENT),
      ]);
      return {
        isAccepted: failure === undefined || metadata?.topics[0]?.errorCode === 0,
        isRejected: failure?.reason === "CREDENTIALS_INVALID" || kafka.isRejected,
      };
    },
  };
}
