import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { Action } from "../../../../../src/gen/proglog/v1/access_service_pb.ts";
import type { ActorContext } from "../actor-context.ts";
import type { Holdings } from "./holdings.ts";

interface Token {
  readonly name: string;
  /** When its creation was acknowledged. */
  readonly createdUs: number;
  isRevoking: boolean;
  /** When its revocation was acknowledged. */
  revokedUs: number;
}

/** Creates and revokes tokens, and knows which of them a restore must bring back and which it must not. */
export class Tokens {
  readonly #tokens: Token[] = [];
  readonly #world: ActorContext;
  readonly #access: ServerConnection["access"];
  #count = 0;

  constructor(world: ActorContext, { access }: ServerConnection) {
    this.#world = world;
    this.#access = access;
  }

  /** @param isKept it is never revoked @returns the secret */
  async create(isKept = false): Promise<string> {
    const world = this.#world;
    const grants = [{ topic: "*", actions: [Action.PRODUCE, Action.DELETE, Action.CONSUME] }];
    let secret = "";
    await world.insist("create a token", async () => {
      this.#count += 1;
      const name = `token-${this.#count}`;
      const { value, failure } = await world.attempt(() =>
        this.#access.createToken({ name, grants }),
      );
      if (failure !== undefined) return failure.message;
      secret = value.secret;
      const revokedUs = Number.POSITIVE_INFINITY;
      if (!isKept)
        this.#tokens.push({ name, createdUs: world.nowUs, isRevoking: false, revokedUs });
      return undefined;
    });
    return secret;
  }

  /** Revokes the oldest valid token, if there is one. */
  async revoke(): Promise<void> {
    const world = this.#world;
    const token = this.#tokens.find(({ isRevoking }) => !isRevoking);
    if (token === undefined) return;
    token.isRevoking = true;
    await world.insist(`revoke ${token.name}`, async () => {
      const { failure } = await world.attempt(() => this.#access.revokeToken({ name: token.name }));
      return failure?.reason === "TOKEN_NOT_FOUND" ? undefined : failure?.message;
    });
    token.revokedUs = world.nowUs;
  }

  /** @param restored the names of the tokens after a restore of everything */
  findProblem({ assurancesOfAll }: Holdings, restored: readonly string[]): string | undefined {
    const savedUs = Math.max(0, ...assurancesOfAll.map(({ fromUs }) => fromUs));
    for (const { name, createdUs, isRevoking, revokedUs } of this.#tokens) {
      if (revokedUs < savedUs && restored.includes(name))
        return `revives ${name}, which was revoked before the archive was reported up to date`;
      if (createdUs < savedUs && !isRevoking && !restored.includes(name)) return `omits ${name}`;
    }
    return undefined;
  }
}
