import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { CommandError, UsageError } from "../../src/base/command-errors.ts";
import { InvariantError, ProglogError } from "../../src/base/errors.ts";
import { REASONS, type Reason } from "../../src/base/reasons.ts";
import { failureOf } from "../../src/cli/client/failure.ts";
import {
  EXIT_MEANINGS,
  endingOf,
  InterruptedError,
  OutputClosedError,
  withFix,
} from "../../src/cli/errors.ts";
import { SERVER_IS_OLDER } from "../../src/client-core/servers.ts";
import { ErrorInfoSchema } from "../../src/gen/google/rpc/error_details_pb.ts";

function fromServer(reason: string, domain = "proglog"): ConnectError {
  const info = { reason, domain, metadata: { serverId: "a" } };
  const code = Code.FailedPrecondition;
  return new ConnectError("said", code, undefined, [{ desc: ErrorInfoSchema, value: info }]);
}

test("every reason has an exit code that is documented, from the server and offline alike", () => {
  const known = EXIT_MEANINGS.map(([code]) => code);
  for (const reason of Object.keys(REASONS) as Reason[]) {
    const remote = endingOf(fromServer(reason));
    const local = endingOf(new ProglogError(reason, "said"));
    assert.equal(remote.exitCode, local.exitCode, reason);
    assert.ok(known.includes(remote.exitCode), reason);
    assert.notEqual(remote.exitCode, 0, reason);
    assert.equal(remote.lines[0], "said");
    assert.equal(remote.lines.length, 2, "the message, and what to do");
  }
});

test("a command that ends for lack of local disk space does not promise that a server resumes", () => {
  const cause = Object.assign(new Error("no space"), { code: "ENOSPC", syscall: "write" });
  assert.deepEqual(endingOf(new ProglogError("DISK_FULL", "said", { cause })), {
    exitCode: 5,
    lines: ["said", "Free disk space, and run the command again."],
  });
  assert.match(endingOf(fromServer("DISK_FULL")).lines.join("\n"), /resumes automatically/);
});

test("exit codes tell what a script may do about it", () => {
  const code = (reason: Reason) => endingOf(fromServer(reason)).exitCode;
  assert.equal(code("TOPIC_NOT_FOUND"), 3);
  assert.equal(code("OFFSET_OUT_OF_RANGE"), 3);
  assert.equal(code("TOPIC_EXISTS"), 4);
  assert.equal(code("FENCED"), 4);
  assert.equal(code("TOPIC_NAME_INVALID"), 2);
  assert.equal(code("RECORD_TOO_LARGE"), 1);
  assert.equal(code("DISK_FULL"), 5);
  assert.equal(code("DRAINING"), 5);
  assert.equal(code("TOPIC_LIMIT"), 1);
  assert.equal(code("STORE_CORRUPT"), 1);
  assert.equal(code("DATA_DIR_LOCKED"), 1);
  const bare = (connectCode: Code) => endingOf(new ConnectError("x", connectCode)).exitCode;
  assert.equal(bare(Code.Unavailable), 5);
  assert.equal(bare(Code.DeadlineExceeded), 5);
  assert.equal(bare(Code.Unauthenticated), 6);
  assert.equal(bare(Code.PermissionDenied), 6);
  assert.equal(bare(Code.Unimplemented), 1);
});

test("usage, interrupts, closed pipes and defects have their own ends", () => {
  assert.equal(endingOf(new UsageError("x")).exitCode, 2);
  assert.equal(endingOf(new CommandError("x", { exitCode: 3 })).exitCode, 3);
  assert.deepEqual(endingOf(new InterruptedError()), { exitCode: 130, lines: [] });
  assert.deepEqual(endingOf(new OutputClosedError()), { exitCode: 0, lines: [] });
  assert.equal(endingOf(new InvariantError("x")).exitCode, 70);
  assert.equal(endingOf(new TypeError("x")).exitCode, 70);
  assert.equal(endingOf("x").exitCode, 70);
  const platform = Object.assign(new Error("ENOSPC: no space"), {
    code: "ENOSPC",
    syscall: "write",
  });
  const full = { exitCode: 1, lines: ["Cannot write: the disk is full"] };
  assert.deepEqual(endingOf(platform), full);
  const file = { code: "EEXIST", syscall: "mkdir", path: "/x" };
  assert.match(
    endingOf(Object.assign(new Error(), file)).lines[0] ?? "",
    /^Cannot create the directory \/x: a file with that name already exists/,
  );
  const cause = Object.assign(new Error("EACCES"), {
    code: "EACCES",
    syscall: "open",
    path: "d/LOCK",
  });
  const message = 'Cannot write "LOCK": the disk reports EACCES';
  const { lines } = endingOf(new ProglogError("DISK_FAILED", message, { cause }));
  assert.match(lines.join(" "), /^Cannot open d\/LOCK: permission denied .*chown/);
  assert.doesNotMatch(lines.join(" "), /Check the disk|EACCES/);
  const readOnly = Object.assign(new Error("EROFS"), { code: "EROFS" });
  const mounted = endingOf(new ProglogError("DISK_FAILED", message, { cause: readOnly }));
  assert.match(mounted.lines.join(" "), /the file system is read-only .*remount it/);
  const usage = endingOf(new UsageError("x"), ["topic", "get"]);
  assert.deepEqual(usage.lines, ["x", "Try: proglog topic get --help"]);
});

test("for the server's own topic there is other advice than for those of its users", () => {
  const adviceOn = (reason: Reason, topic: string) =>
    endingOf(new ProglogError(reason, "said", { metadata: { topic, offset: "0" } })).lines[1] ?? "";
  assert.match(adviceOn("TOPIC_NOT_FOUND", "orders"), /topic create/);
  assert.match(
    adviceOn("TOPIC_NOT_FOUND", "_cluster"),
    /^To inspect the cluster itself, run proglog cluster status/,
  );
  assert.match(adviceOn("STORE_CORRUPT", "orders"), /log verify/);
  assert.match(adviceOn("STORE_CORRUPT", "_cluster"), /log import OLD-DIR/);
});

test("only errors of proglog's own domain are read as its reasons", () => {
  const foreign = failureOf(fromServer("TOPIC_NOT_FOUND", "example.com"));
  assert.equal(foreign.reason, undefined);
  const newer = failureOf(fromServer("A_REASON_OF_TOMORROW"));
  assert.equal(newer.reason, undefined);
  assert.equal(newer.isRetryable, false, "what it does not know it does not repeat");
});

test("the advice for a refused setting fits its owner", () => {
  const adviceFor = (field: string, max: number) => {
    const error = new ProglogError("SETTING_INVALID", "said", { metadata: { field, max } });
    return `${endingOf(error).lines[1]}`;
  };
  assert.match(adviceFor("max_attempts", 10_000), /queue update --help/);
  assert.match(adviceFor("lease", 100), /queue update --help/);
  assert.match(adviceFor("max_delay", 100), /topic create --help/);
});

test("a server that lacks a method or a field is called too old, and a wrong transport is not", () => {
  assert.deepEqual(withFix("x", "FIELD_UNKNOWN"), ["x", SERVER_IS_OLDER]);
  assert.deepEqual(withFix("x", "UNIMPLEMENTED", { method: "m" }), ["x", SERVER_IS_OLDER]);
  assert.notEqual(withFix("x", "UNIMPLEMENTED", { httpStatus: "505" })[1], SERVER_IS_OLDER);
});
