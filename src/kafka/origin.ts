import type { Credentials } from "../access/access-control.ts";
import type { Connection, Origin } from "../service/origin.ts";

/** The sender of a Kafka request. Servers never forward in this protocol, and browsers cannot speak it. */
export class KafkaOrigin implements Origin {
  readonly system = "kafka";
  readonly connection: Connection;
  readonly credentials: Credentials;
  readonly isForwarded = false;
  readonly forwardedPartitionId = undefined;
  readonly isForAnonymous = false;
  readonly isForEndUser = false;
  readonly forwardedWriter = undefined;
  readonly isForOwner = false;
  readonly requestId = undefined;
  readonly trace = {};

  /** @param token from SASL. Without one, the caller is that of the client certificate, or anonymous */
  constructor(connection: Connection, token?: string) {
    this.connection = connection;
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
    this.credentials = { headers, connection };
  }

  /** The APIs that have a timeout carry it in their body: see `KafkaCall.limitTime`. */
  deadlineMs(): undefined {
    return undefined;
  }

  refusalWhileOpen(): undefined {
    return undefined;
  }

  withToken(token: string): Origin {
    return new KafkaOrigin(this.connection, token);
  }
}
