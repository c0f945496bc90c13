import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";

const SCREENSHOTS = process.env["SCREENSHOTS"];
const AXE = readFileSync("node_modules/axe-core/axe.min.js", "utf8");

/** Looks at a page as people do: in both themes, and on a phone. axe knows the rules for those who hear it. */
export async function examine(page: Page, name: string): Promise<void> {
  await page.evaluate(AXE);
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    // The themes differ only in their colours.
    const rules = colorScheme === "dark" && { runOnly: ["color-contrast", "link-in-text-block"] };
    const options = JSON.stringify({ resultTypes: ["violations"], ...rules });
    const violations = (await page.evaluate(
      `axe.run(${options}).then(({ violations }) => violations)`,
    )) as { id: string; nodes: { html: string }[] }[];
    assert.deepEqual(
      violations.map(({ id, nodes }) => [id, nodes[0]?.html]),
      [],
      `${name}, ${colorScheme}`,
    );
    for (const width of [390, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      const isFitting = "document.documentElement.scrollWidth <= innerWidth";
      assert.equal(await page.evaluate(isFitting), true, `${name} is wider than ${width} pixels`);
      if (SCREENSHOTS === undefined) continue;
      mkdirSync(SCREENSHOTS, { recursive: true });
      await page.screenshot({ path: join(SCREENSHOTS, `${name}-${colorScheme}-${width}.png`) });
    }
  }
  await page.emulateMedia({ colorScheme: "light" });
}
