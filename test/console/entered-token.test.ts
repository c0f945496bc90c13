import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { SECRET_PREFIX } from "../../src/access/access-state.ts";
import { tokenIn } from "../../src/console/entered-token.ts";

const SECRET = SECRET_PREFIX + randomBytes(36).toString("base64url");

test("the token is found in the file admin-token, whatever a browser does to its line breaks", () => {
  const head = "# For the server at proglog_1:8400. Keep this token secret: it grants full access.";
  for (const rest of [[], ["# Access is by grants."]]) {
    for (const lineBreak of ["\n", " ", ""])
      assert.equal(tokenIn([head, SECRET, ...rest, ""].join(lineBreak)), SECRET);
  }
});

test("any other credential is taken as it is, and text that no header can carry is refused", () => {
  for (const token of [SECRET, `a.${SECRET}.c`]) assert.equal(tokenIn(` ${token}\n`), token);
  for (const text of [" ", "# For the server at", `Bearer ${SECRET}`, `“${SECRET}”`])
    assert.throws(() => tokenIn(text), /not an access token/);
});
