import type { Client, ConnectError } from "@connectrpc/connect";
import type { Reason } from "../base/reasons.ts";
import type { Failure } from "../client-core/failure.ts";
import type { AccessService } from "../gen/proglog/v1/access_service_pb.ts";
import type { LogService } from "../gen/proglog/v1/log_service_pb.ts";

/** The relay's client of proglog, which `cli/commands/relay.ts` provides. */
export interface RelayServer {
  readonly log: Pick<Client<typeof LogService>, "openProducer" | "produce">;
  readonly access: Pick<Client<typeof AccessService>, "whoAmI">;
  failureOf(thrown: unknown): Failure;
  /** Returns an error of proglog as it is, and for any other one an error that names the server. */
  naming(error: ConnectError): Error;
  /** Returns the message, followed by what to do about it. */
  withFix(
    message: string,
    reason: Reason | undefined,
    metadata: Failure["metadata"],
  ): readonly string[];
}
