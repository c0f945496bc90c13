import { existsSync } from "node:fs";
import { type BrowserContext, chromium } from "playwright-core";
import { installPackages } from "../../../support/install-packages.ts";

/** Chromium without its user interface, which needs about a fifth less CPU time in these tests. */
const HEADLESS_SHELL = "/usr/bin/chromium-headless-shell";

/** The browser under test; set CHROMIUM to use another one. */
export const CHROMIUM = process.env["CHROMIUM"] ?? findChromium();

function findChromium(): string {
  installPackages(["chromium-headless-shell"], () => existsSync(HEADLESS_SHELL));
  return existsSync(HEADLESS_SHELL) ? HEADLESS_SHELL : "/usr/bin/chromium";
}

const FLAGS = [
  "--no-sandbox",
  "--disable-gpu",
  // HTTP/3 would be asked of every server.
  "--disable-quic",
  // Nothing but the tests' own requests.
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  // The certificates are made by the tests.
  "--ignore-certificate-errors",
];

/** Runs `use` with a browser that knows nothing of any run before. Its `browser()` makes others that know nothing. */
export async function withChromium<T>(
  use: (browser: BrowserContext) => Promise<T>,
  flags: readonly string[] = [],
): Promise<T> {
  const args = [...FLAGS, ...flags];
  const browser = await chromium.launch({ executablePath: CHROMIUM, headless: true, args });
  try {
    return await use(await browser.newContext());
  } finally {
    await browser.close();
  }
}
