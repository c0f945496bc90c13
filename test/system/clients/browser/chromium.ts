import { type BrowserContext, chromium } from "playwright-core";
import { findChromium } from "../../../../scripts/test/programs.ts";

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
  const executablePath = findChromium();
  if (executablePath === undefined)
    throw new Error('Chromium is missing. Run "npm run test:setup -- chromium".');
  const browser = await chromium.launch({ executablePath, headless: true, args });
  try {
    return await use(await browser.newContext());
  } finally {
    await browser.close();
  }
}
