import { httpSender, overBothVersions } from "./http-flood.ts";
import type { Row } from "./row.ts";

function page(path: string, more: Partial<Row> = {}): Row {
  const request = { verb: "GET", path, headers: { accept: "text/html" } };
  const prepare: Row["prepare"] = ({ nextAddress }) =>
    httpSender(nextAddress, overBothVersions(request));
  return { name: `GET ${path}`, entrances: [path], prepare, ...more };
}

export const PAGE_ROWS: readonly Row[] = [
  page("/"),
  page("/console/app.css"),
  page("/console/app.js", { count: 40 }),
  page("/console/decoder.js", { count: 40 }),
  page("/openapi.json", { count: 40 }),
  page("/livez"),
  page("/readyz"),
  page("/metrics", { count: 24 }),
  page(`/${"x".repeat(15_000)}`, { name: "GET /MISSING", entrances: [], expected: /^HTTP 404$/ }),
];
