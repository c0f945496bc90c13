import type { ClientConnection, Credentials } from "../access/access-control.ts";
import type { TraceHeaders } from "../base/environment.ts";
import type { ProglogError } from "../base/errors.ts";
import type { RpcSystem } from "./stats.ts";

/** The client's end of a network connection. */
export interface Connection extends ClientConnection {
  /** The client has connected to the external listener. */
  readonly isExternal?: boolean;
  readonly bytesRead: number;
  readonly destroyed: boolean;
  destroy(): void;
}

/** Who sent a request, as the front end has read it from its protocol. Nothing here has been verified. */
export interface Origin {
  readonly system: RpcSystem;
  readonly connection: Connection;
  readonly credentials: Credentials;
  /** Another server claims to have forwarded the request. Such a request is never forwarded again. */
  readonly isForwarded: boolean;
  /** The ID of the partition that the forwarding server has selected, if the request names only its topic. */
  readonly forwardedPartitionId: number | undefined;
  /** Which servers may accept the request, as in `SERVER_ID_HEADER`; undefined if any may. */
  readonly addressee?: string | undefined;
  /** The ID of the only cluster that may accept the request. */
  readonly clusterId?: string | undefined;
  /** The forwarding server claims that its caller is anonymous. */
  readonly isForAnonymous: boolean;
  /** The forwarding server claims that its caller is an end user. {@link forwardedWriter} names it. */
  readonly isForEndUser: boolean;
  /** The caller on whose behalf the forwarding server claims to append; see `RequestContext.writer`. */
  readonly forwardedWriter: string | undefined;
  /** The forwarding server claims that this writer has `append` but not `produce`, and so owns its producers. */
  readonly isForOwner: boolean;
  /** See `RequestContext.usesStreamRecords`. */
  readonly usesStreamRecords?: boolean;
  /** An ID that the client or a proxy chose, for the audit log. */
  readonly requestId: string | undefined;
  /** The W3C trace context that the client sent. */
  readonly trace: TraceHeaders;
  /** The time that the client allows; undefined if there is no limit. @throws FIELD_INVALID */
  deadlineMs(): number | undefined;
  /** The error for a request that must be refused while access control is off, such as one of a foreign web page. */
  refusalWhileOpen(): ProglogError | undefined;
  /** The same origin with another bearer token. */
  withToken(token: string): Origin;
}
