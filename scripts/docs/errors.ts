import { REASONS, type ReasonInfo, type Retry } from "../../src/base/reasons.ts";
import { code, lines, page, table } from "./markdown.ts";

const RETRIES: Readonly<Record<Exclude<Retry, "no">, readonly [label: string, meaning: string]>> = {
  "after-backoff": ["Retry with backoff", "The condition is temporary. Wait, then retry."],
  "at-leader": [
    "Retry at the leader",
    "Retry at the server in the metadata key `leaderAddress`. If that key is absent, wait and retry.",
  ],
  "with-producer": [
    "Retry with a producer",
    "The write may have been applied. Retry an append only with an idempotent producer.",
  ],
};

export function errorsPage(): string {
  const reasons = Object.entries<ReasonInfo>(REASONS).toSorted(([a], [b]) =>
    a.localeCompare(b, "en"),
  );
  const byCode = Map.groupBy(reasons, ([, info]) => info.code.toUpperCase());
  return page("Errors", [
    lines(
      "Every error that the [API](api.md) returns carries exactly one `google.rpc.ErrorInfo` with the domain `proglog`. Its",
      "`reason` is one of the values on this page, and its `metadata` contains the values that appear in the message. Match on",
      "the reason and the metadata rather than on the message: reasons are never renamed and never change their meaning.",
    ),
    "The reasons are grouped by status code. Each lists the metadata keys that are always present; an error may carry others.",
    "## Retrying",
    "Repeating a request will not help until you fix the cause, unless the reason has one of these labels:",
    table(["Label", "Meaning"], Object.values(RETRIES)),
    lines(
      "A failed write has appended nothing, with two exceptions: the metadata contains `outcome: unknown`, or the error has no",
      "`ErrorInfo` because the connection was lost. In those cases the records may have been appended. With an",
      "[idempotent producer](../concepts/producers.md), a retry is always safe, because the batch is appended only once.",
    ),
    ...[...byCode.keys()]
      .toSorted()
      .flatMap((status) => [
        `## Status ${status}`,
        ...(byCode.get(status) ?? []).flatMap(reasonSection),
      ]),
  ]);
}

function reasonSection([reason, { when, fix, retry, metadata = [] }]: [
  string,
  ReasonInfo,
]): string[] {
  return [
    `### ${reason}`,
    retry === "no" ? when : `${when} **${RETRIES[retry][0]}.**`,
    fix,
    metadata.length === 0 ? "" : `Metadata: ${metadata.map(code).join(", ")}.`,
  ];
}
