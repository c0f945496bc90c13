import { writerOf } from "../../access/caller.ts";
import { ProglogError } from "../../base/errors.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import { AUTHORIZE } from "../../service/operation.ts";
import { type Api, api, SMALL_REQUEST_BYTES } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { type ErrorCodes, isUnauthenticated } from "../errors.ts";
import { SASL_AUTHENTICATE, SASL_HANDSHAKE } from "../gen/messages.ts";

/** Each returns the token or JWT in the client's message. */
const MECHANISMS = new Map<string, (message: string) => string | undefined>([
  // RFC 4616: an authorization identity, a user name and a password. The token alone determines the caller.
  ["PLAIN", (message) => message.split("\0")[2]],
  // RFC 7628: a GS2 header, and pairs of keys and values.
  [
    "OAUTHBEARER",
    (message) =>
      message
        .split("\x01")
        .find((pair) => /^auth=bearer /i.test(pair))
        ?.slice("auth=bearer ".length),
  ],
]);

const FAILURE_CODES: ErrorCodes = { byReason: {}, otherwise: "SASL_AUTHENTICATION_FAILED" };

/** kafka-python discards the error of a failed exchange if the end of the connection arrives together with it. */
const CLOSING_DELAY_MS = 100;

export function saslApis(): Api[] {
  const options = { bytesMax: SMALL_REQUEST_BYTES };
  return [
    api(
      SASL_HANDSHAKE,
      async ({ mechanism }, { access: { isAnonymous }, service, session, version }) => {
        const mechanisms = [...MECHANISMS.keys()];
        if (MECHANISMS.has(mechanism)) {
          // kafkajs reconnects if the connection ends here, but gives up if it ends during SaslAuthenticate.
          if (isAnonymous) await service.checkAccessIsCurrent();
          session.sasl = { mechanism, isBare: version === 0 };
          return { mechanisms };
        }
        session.finish(CLOSING_DELAY_MS);
        return { errorCode: KAFKA_CODES.UNSUPPORTED_SASL_MECHANISM, mechanisms };
      },
      options,
    ),
    api(
      SASL_AUTHENTICATE,
      async ({ authBytes }, call) => {
        if (call.session.sasl === undefined) {
          call.session.finish(CLOSING_DELAY_MS);
          const errorMessage = "SaslHandshake must precede SaslAuthenticate";
          return { errorCode: KAFKA_CODES.ILLEGAL_SASL_STATE, errorMessage };
        }
        try {
          return { sessionLifetimeMs: await authenticate(authBytes, call) };
        } catch (thrown) {
          // Clients give up after a failed authentication, so a transient error only closes the connection.
          if (!isUnauthenticated(call.toError(thrown))) throw thrown;
          call.session.finish(CLOSING_DELAY_MS);
          return call.report(thrown, FAILURE_CODES);
        }
      },
      options,
    ),
  ];
}

/**
 * Makes the credentials in a SASL message those of the connection. The service checks them again for every request.
 * @returns the milliseconds until they expire, after which the client must authenticate again (KIP-368); 0 for never
 * @throws CREDENTIALS_INVALID, CREDENTIALS_EXPIRED; why they cannot be checked now
 */
export async function authenticate(message: Uint8Array, call: KafkaCall): Promise<number> {
  const { session } = call;
  const text = Buffer.from(message).toString("latin1");
  const token = MECHANISMS.get(session.sasl?.mechanism ?? "")?.(text)?.trim() ?? "";
  session.sasl = undefined;
  if (!/^[\x21-\x7e]+$/.test(token)) {
    throw new ProglogError(
      "CREDENTIALS_INVALID",
      "Cannot read the SASL message: expected an access token or a JWT as the password or bearer token",
    );
  }
  const origin = session.origin.withToken(token);
  const identify = async (check: KafkaCall) => {
    await check.run(AUTHORIZE, undefined);
    return check.access.caller;
  };
  const caller = await call.nested("Authenticate", identify, origin);
  if (caller === undefined || caller.kind === "anonymous") {
    // Access control is off, so the token only matters when it is turned on.
    session.origin = origin;
    return 0;
  }
  const writer = writerOf(caller);
  if (writer !== (session.authenticated ?? writer)) {
    throw new ProglogError(
      "CREDENTIALS_INVALID",
      "Cannot authenticate again as a different caller: open a new connection",
    );
  }
  session.origin = origin;
  session.authenticated = writer;
  if (caller.expireTimeUs === 0) return 0;
  return Math.max(1, Math.floor((caller.expireTimeUs - call.server.clock.wallUs()) / 1_000));
}
