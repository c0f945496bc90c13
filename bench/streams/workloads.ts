/** The rows of `npm run bench -- streams`. The flags are those of `generator/main.go`. */
export const WORKLOADS = [
  {
    id: "post-1",
    label: "POST to one stream",
    flags: { mode: "post", name: "one", streams: 1 },
  },
  {
    id: "post-1000",
    label: "POST to 1,000 streams",
    flags: { mode: "post", name: "many", streams: 1_000 },
  },
  {
    id: "get-20",
    label: "GET of 20 records",
    flags: { mode: "get", name: "read", streams: 1_000, records: 20 },
  },
] as const;
