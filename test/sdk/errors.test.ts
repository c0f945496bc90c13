import assert from "node:assert/strict";
import { test } from "node:test";
import { errorToJson } from "@connectrpc/connect/protocol-connect";
import type { KnownReason } from "proglog";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { REASONS, type Reason } from "../../src/base/reasons.ts";
import { failureOf } from "../../src/cli/client/failure.ts";
import { SERVER_IS_OLDER } from "../../src/client-core/servers.ts";
import { ErrorMap } from "../../src/rpc/calls/error-map.ts";
import { decodeError } from "../../src/sdk/log-error.ts";

const ERRORS = new ErrorMap(SILENT_LOGGER, "test", () => {});

/** The types that users see name only reasons that there are. */
type Unknown = Exclude<KnownReason, Reason>;
const unknown: Unknown[] = [];

test("applications judge every error as the command line does", () => {
  assert.deepEqual(unknown, []);
  for (const reason of Object.keys(REASONS) as Reason[]) {
    for (const outcome of [undefined, "none", "unknown"]) {
      const metadata = { topic: "zürich", serverId: "a", ...(outcome && { outcome }) };
      const sent = ERRORS.encode(new ProglogError(reason, "Cannot do it", { metadata }));
      const told = decodeError(JSON.parse(JSON.stringify(errorToJson(sent, undefined))));
      const { isRetryable, mayBeDone, message } = failureOf(sent);
      // The command line prints this advice on a line of its own.
      const text = told?.message.replace(`${SERVER_IS_OLDER} `, "");
      assert.deepEqual(
        [told?.reason, told?.isRetryable, told?.mayBeDone, text, told?.metadata],
        [reason, isRetryable, mayBeDone, message, metadata],
      );
      assert.equal(told?.code, REASONS[reason].code);
    }
  }
});

test("what is no error of Connect is none", () => {
  for (const json of [undefined, null, "text", {}, { code: 5 }, []]) {
    assert.equal(decodeError(json), undefined);
  }
  const bare = decodeError({ code: "unavailable" });
  assert.deepEqual([bare?.reason, bare?.isRetryable, bare?.mayBeDone], [undefined, true, true]);
});
