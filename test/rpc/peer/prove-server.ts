import assert from "node:assert/strict";
import type { ClientHttp2Session } from "node:http2";
import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { newNonce, proofOf } from "../../../src/access/cluster-proofs.ts";
import {
  AuthenticateRequestSchema,
  AuthenticateResponseSchema,
  PeerService,
} from "../../../src/gen/proglog/internal/v1/peer_service_pb.ts";
import { ENVELOPE_HEADER_BYTES } from "../../../src/rpc/calls/envelope.ts";
import { callOn, envelope } from "../../support/raw-calls.ts";

/** Performs the handshake of servers on a connection, so that it may carry their calls. */
export async function proveServer(session: ClientHttp2Session, secret: string): Promise<void> {
  const nonce = newNonce();
  const ask = async (request: MessageInitShape<typeof AuthenticateRequestSchema>) => {
    const { error, body } = await callOn(session, {
      path: `/${PeerService.typeName}/${PeerService.method.authenticate.name}`,
      type: "application/grpc",
      body: envelope(
        toBinary(AuthenticateRequestSchema, create(AuthenticateRequestSchema, request)),
      ),
    });
    assert.ifError(error);
    return fromBinary(AuthenticateResponseSchema, body.subarray(ENVELOPE_HEADER_BYTES));
  };
  const answer = await ask({ nonce });
  await ask({ proof: proofOf(secret, "caller", answer.nonce, nonce) });
}
