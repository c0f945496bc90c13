import { Code, type ConnectError } from "@connectrpc/connect";
import { ProglogError } from "../../base/errors.ts";
import { isReason } from "../../base/reasons.ts";
import { ErrorInfoSchema } from "../../gen/google/rpc/error_details_pb.ts";

/** Another server's error, with a reason of our table. An RPC client gets it in its original encoding. */
export class ForwardedError extends ProglogError {
  readonly encoded: ConnectError;

  constructor(encoded: ConnectError) {
    const [info] = encoded.findDetails(ErrorInfoSchema);
    const fallback = encoded.code === Code.Unimplemented ? "PROTOCOL_UNKNOWN" : "INTERNAL";
    const reason = info !== undefined && isReason(info.reason) ? info.reason : fallback;
    super(reason, encoded.rawMessage, { metadata: { ...info?.metadata }, cause: encoded });
    this.encoded = encoded;
  }
}
