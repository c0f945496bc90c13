import { execFile } from "node:child_process";
import { LATE_COMPILATION } from "../../../../scripts/test/environment.ts";
import { EXECUTABLE } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import type { Credentials, Role } from "./access.ts";
import type { Options } from "./transcript.ts";

/** Only turns a hang into a difference. */
const COMMAND_MS_MAX = 120_000;

/** New topics make the servers move leaderships. Up to 0.20.0, `produce` without a producer ID then leaves the retry to its user. */
const LEADER_MOVED = /not the leader\n.* Try again\.\n +Produced 0 records/;

/** The use of one server by all programs. The visits share their topics, so each topic is used through its leader and its followers. */
export interface Visit {
  /** From 0, in the order of the visits. */
  readonly server: number;
  readonly url: string;
  /** The command-line program. */
  readonly executable: string;
  /** Its working directory. */
  readonly dir: string;
  readonly isOpen: boolean;
  readonly credentials: Readonly<Record<Role, Credentials>>;
  observe(step: string, hasFailed: boolean, seen: object, options?: Options): void;
}

/** Starts the command-line program with the credentials of a role. */
export function startCommand(visit: Visit, role: Role, args: readonly string[], input = "") {
  const { token, tls } = visit.credentials[role];
  const env = {
    ...LATE_COMPILATION,
    PATH: process.env["PATH"],
    PROGLOG_SERVER: visit.url,
    PROGLOG_TOKEN: token,
    PROGLOG_TLS_CA: tls?.caFile,
    PROGLOG_CLIENT_CERT: tls?.certFile,
    PROGLOG_CLIENT_KEY: tls?.keyFile,
  };
  const options = { env, cwd: visit.dir, timeout: COMMAND_MS_MAX, killSignal: "SIGKILL" } as const;
  const ended = Promise.withResolvers<{ code: number | null; stdout: string; message: string }>();
  const child = execFile(visit.executable, args, options, (_, stdout, message) =>
    ended.resolve({ code: child.exitCode, stdout, message }),
  );
  // The command may end before it has read everything.
  child.stdin?.on("error", () => {}).end(input);
  return { child, ended: ended.promise };
}

interface CommandOptions extends Options {
  readonly input?: string;
  /** Further arguments, which may contain spaces or differ between runs. */
  readonly more?: readonly string[];
  /** Brings the lines of the output into the form that is compared. */
  // biome-ignore lint/suspicious/noExplicitAny: a line is text or any JSON.
  readonly arrange?: (lines: any[]) => unknown;
  /** A command that succeeds is repeated until its output matches. */
  readonly until?: RegExp;
}

/** Runs a command, and observes its exit code and its standard output. */
export async function command(
  visit: Visit,
  role: Role,
  line: string,
  options: CommandOptions = {},
) {
  const { input, more = [], arrange = (lines) => lines, until } = options;
  const args = [...line.split(" "), ...more];
  const run = () => startCommand(visit, role, args, input).ended;
  let first = await run();
  const isFinal = () => first.code !== 0 || (until?.test(first.stdout) ?? true);
  await eventually(`${until} in the output of ${line}`, async () => {
    if (!isFinal()) first = await run();
    return isFinal();
  });
  const isRepeated = visit.executable !== EXECUTABLE && LEADER_MOVED.test(first.message);
  const { code, stdout, message } = isRepeated ? await run() : first;
  const lines = stdout.match(/.+/g) ?? [];
  const output = arrange(lines.map((text) => (text.startsWith("{") ? JSON.parse(text) : text)));
  visit.observe(`proglog ${line} as ${role}`, code !== 0, { code, output, message }, options);
}
