// @tiers release
// @runtimes node
// @needs go
// @schedule own-process

// Goal: stock grpc-go works with our HTTP/2 engine. The scenarios do not show it, because the Go library uses connect-go.

import { mkdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { CHECKS } from "./support/client-program.ts";
import { runBuildStep, testClients } from "./support/test-client.ts";

const SOURCE = join(import.meta.dirname, "go");
const PROGRAMS = resolve("dist/clients/go");

/** Without what debuggers need, which takes half of the time to link, and without optimising what runs for seconds. */
const QUICK = ["-ldflags=-s -w", "-gcflags=example.com/proglog-clients/...=-N -l"];
const GO_BUILD = ["go", "build", ...QUICK, "-o"] as const;

async function build(): Promise<void> {
  mkdirSync(join(PROGRAMS, "plugins"), { recursive: true });
  await runBuildStep([...GO_BUILD, join(PROGRAMS, "plugins"), "tool"], { cwd: SOURCE });
  await runBuildStep([resolve("node_modules/.bin/buf"), "generate"], { cwd: SOURCE });
  await runBuildStep([...GO_BUILD, PROGRAMS, "./grpc"], { cwd: SOURCE });
}

testClients({ build, timeoutMs: 180_000 }, [
  { title: "grpc-go", command: [join(PROGRAMS, "grpc")], checks: [...CHECKS, "catch-up"] },
]);
