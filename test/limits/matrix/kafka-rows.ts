import { API_VERSIONS } from "../../../src/kafka/gen/messages.ts";
import { KAFKA_GUARD_NAMES } from "../../access/matrix/kafka-cases.ts";
import { kafkaSender } from "./kafka-flood.ts";
import type { Row } from "./row.ts";

export const KAFKA_ROWS: readonly Row[] = [
  {
    name: "kafka/ApiVersions",
    entrances: ["kafka/ApiVersions"],
    prepare: ({ address }) => {
      const request = { clientSoftwareName: "x".repeat(1_000), clientSoftwareVersion: "1" };
      return kafkaSender(address, API_VERSIONS, request, 4);
    },
  },
];

/** The APIs that have no row yet. */
export const MISSING_KAFKA_ROWS = KAFKA_GUARD_NAMES.filter((name) => name !== "kafka/ApiVersions");
