/** Draws bar charts as one SVG image. */
import { formatNumber } from "../compare/results.ts";

const COLUMNS = 2;
const MARGIN = 20;
const HEADER_HEIGHT = 52;
const PANEL_WIDTH = 390;
const LABEL_WIDTH = 115;
const BAR_WIDTH_MAX = 190;
const LINE_HEIGHT = 22;

/** The image has its own background, so it stays readable if the page's theme is not that of the browser. */
const STYLE = `<style>
text { font: 13px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.heading { font-size: 15px; font-weight: 600 }
.title { font-weight: 600 }
.page { fill: #ffffff; stroke: #d1d9e0 }
.own { fill: #0969da }
.other { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 }
  .page { fill: #0d1117; stroke: #3d444d }
  .own { fill: #4493f8 }
  .other { fill: #6e7681 }
}
</style>`;

/** Panels that share a heading. */
interface Group {
  readonly heading: string;
  readonly note?: string;
  readonly panels: readonly { readonly title: string; readonly bars: readonly Bar[] }[];
}

/** Draws the groups below each other. */
export function drawChart(groups: readonly Group[]): string {
  const width = COLUMNS * PANEL_WIDTH + 2 * MARGIN;
  const body: string[] = [];
  let height = 0;
  for (const { heading, note, panels } of groups) {
    body.push(`<text class="heading" x="${MARGIN}" y="${height + 32}">${heading}</text>`);
    height += HEADER_HEIGHT;
    if (note !== undefined) {
      body.push(`<text x="${MARGIN}" y="${height}">${note}</text>`);
      height += LINE_HEIGHT;
    }
    const panelHeight = (Math.max(...panels.map(({ bars }) => bars.length)) + 2) * LINE_HEIGHT;
    for (const [at, { title, bars }] of panels.entries()) {
      const x = MARGIN + (at % COLUMNS) * PANEL_WIDTH;
      const y = height + Math.floor(at / COLUMNS) * panelHeight;
      body.push(`<g transform="translate(${x} ${y})">`, ...drawPanel(title, bars), "</g>");
    }
    height += Math.ceil(panels.length / COLUMNS) * panelHeight;
  }
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" role="img">`,
    `<title>${groups.map(({ heading }) => heading).join(". ")}</title>`,
    STYLE,
    `<rect class="page" x="0.5" y="0.5" width="${width - 1}" height="${height - 1}" rx="6"/>`,
    ...body,
    "</svg>\n",
  ].join("\n");
}

export interface Bar {
  readonly title: string;
  readonly value: number;
}

/** Each panel has its own linear scale, which starts at zero. */
function drawPanel(title: string, bars: readonly Bar[]): string[] {
  const valueMax = Math.max(...bars.map(({ value }) => value));
  return [
    `<text class="title" y="14">${title}</text>`,
    ...bars.flatMap(({ title, value }, at) => {
      const y = (at + 1) * LINE_HEIGHT + 2;
      const width = Math.max(1, Math.round((value / valueMax) * BAR_WIDTH_MAX));
      const kind = title.startsWith("proglog") ? "own" : "other";
      return [
        `<text y="${y + 12}">${title}</text>`,
        `<rect class="${kind}" x="${LABEL_WIDTH}" y="${y}" width="${width}" height="16"/>`,
        `<text x="${LABEL_WIDTH + width + 6}" y="${y + 12}">${formatNumber(value)}</text>`,
      ];
    }),
  ];
}
