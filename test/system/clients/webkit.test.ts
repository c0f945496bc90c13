// @tiers release
// @runtimes node
// @needs webkit
// @schedule real-timers

import { test } from "node:test";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { CHECKS } from "./engines/checks.ts";
import { Session } from "./engines/session.ts";

// WebKitGTK has Safari's engine, but a network library of its own. `fetch` withholds bytes from its version 2.52 on.

test("pages work in WebKit", async (t) => {
  const home = makeDirectory("webkit");
  const command = ["xvfb-run", "--auto-servernum", "WebKitWebDriver"];
  const page = await Session.start(t, { command, capabilities: {}, home });
  t.after(() => removeDirectory(home));
  t.diagnostic(page.browser);
  for (const [name, check] of Object.entries(CHECKS)) await t.test(name, (t) => check(t, page));
});
