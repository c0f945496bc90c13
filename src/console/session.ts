import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { signal } from "@preact/signals";
import { addresseeOf, SERVER_ID_HEADER } from "../base/routing-headers.ts";
import {
  AccessService,
  Action,
  type Grant,
  type WhoAmIResponse,
} from "../gen/proglog/v1/access_service_pb.ts";
import { ClusterService } from "../gen/proglog/v1/cluster_service_pb.ts";
import { GroupService } from "../gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../gen/proglog/v1/transaction_service_pb.ts";
import { tokenIn } from "./entered-token.ts";
import { covers } from "./grants.ts";

/** The visitor's token is kept until this tab is closed, and sent nowhere but to this server. */
const TOKEN = "proglog-token";

const identify: Interceptor = (next) => (request) => {
  request.header.set(SERVER_ID_HEADER, addresseeOf());
  const token = sessionStorage.getItem(TOKEN);
  if (token !== null) request.header.set("authorization", `Bearer ${token}`);
  return next(request);
};

/** The address of the server, with the path prefix of a proxy. */
export const BASE_URL = new URL(".", location.origin + location.pathname).href.replace(/\/$/, "");

const transport = createConnectTransport({
  baseUrl: BASE_URL,
  useBinaryFormat: true,
  defaultTimeoutMs: 15_000,
  interceptors: [identify],
});

export const access = createClient(AccessService, transport);
export const cluster = createClient(ClusterService, transport);
export const groups = createClient(GroupService, transport);
export const log = createClient(LogService, transport);
export const topics = createClient(TopicService, transport);
export const transactions = createClient(TransactionService, transport);

/** The visitor as the server has authenticated it. Undefined: not known yet. */
export const visitor = signal<WhoAmIResponse | undefined>(undefined);
/** Why credentials are needed. */
export const refusal = signal<string | undefined>(undefined);

/** Authenticates the visitor. @throws when the text is not a token, or the server cannot be reached */
export async function enter(token?: string): Promise<void> {
  if (token !== undefined) sessionStorage.setItem(TOKEN, tokenIn(token));
  try {
    const found = await access.whoAmI({});
    visitor.value = found;
    refusal.value =
      found.unguarded || found.grants.length > 0
        ? undefined
        : "This server requires an access token.";
  } catch (thrown) {
    if (!isRefused(thrown)) throw thrown;
    sessionStorage.removeItem(TOKEN);
    refusal.value = messageOf(thrown);
  }
}

/** Whether the visitor has an action on the whole cluster. This only hides what the server would refuse. */
export function may(action: Action): boolean {
  const { unguarded = false, grants = [] } = visitor.value ?? {};
  const has = (one: Action) => grants.some(({ actions }) => actions.includes(one));
  return unguarded || has(action) || has(Action.ADMIN);
}

/** Whether the visitor may read all records of a topic and its groups. */
export function mayConsume(topic: string): boolean {
  const has = ({ actions, topic: pattern }: Grant) =>
    actions.includes(Action.CONSUME) && covers(pattern, topic);
  return may(Action.ADMIN) || visitor.value?.grants.some(has) === true;
}

export function leave(): void {
  sessionStorage.removeItem(TOKEN);
  visitor.value = undefined;
  void enter().catch(() => {});
}

export function isRefused(thrown: unknown): boolean {
  return ConnectError.from(thrown).code === Code.Unauthenticated;
}

export function isUnavailable(thrown: unknown): boolean {
  return ConnectError.from(thrown).code === Code.Unavailable;
}

/** Whether what was asked for no longer exists, or may no longer be seen. */
export function isGone(thrown: unknown): boolean {
  return [Code.NotFound, Code.PermissionDenied].includes(ConnectError.from(thrown).code);
}

/** Whether a request got no response, so that it may or may not have taken effect. */
export function isUnanswered(thrown: unknown): boolean {
  const { code, rawMessage } = ConnectError.from(thrown);
  const isLost = code === Code.Unknown && /fetch|network|load failed/i.test(rawMessage);
  return isLost || code === Code.DeadlineExceeded;
}

export function messageOf(thrown: unknown): string {
  const { code, rawMessage } = ConnectError.from(thrown);
  if (code === Code.DeadlineExceeded) return "The server did not respond in time.";
  return isUnanswered(thrown) ? "The server cannot be reached." : rawMessage;
}
