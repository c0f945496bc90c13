/** The table of all suites. Every run of the tests reads it, so it imports a suite only when that suite runs. */
import type { ProgramName } from "../../../../scripts/test/programs.ts";
import type { Tier } from "../../../support/tier.ts";
import type { Suite } from "./suite.ts";

export interface SuiteEntry {
  /** Selects the suite on the command line. */
  readonly name: string;
  readonly tiers: readonly Tier[];
  /** The test runner hides all other programs from the suite. */
  readonly needs: readonly ProgramName[];
  load(): Promise<Suite>;
}

const CLIENT_PROGRAMS = ["cc", "go", "java", "kcat", "python"] as const;

export const KAFKA_SUITES: readonly SuiteEntry[] = [
  {
    name: "clients",
    tiers: ["ci", "release"],
    needs: [...CLIENT_PROGRAMS, "curl"],
    load: async () => (await import("./client-suites.ts")).CLIENTS_SUITE,
  },
  {
    name: "end-gap",
    tiers: ["ci"],
    needs: CLIENT_PROGRAMS,
    load: async () => (await import("./client-suites.ts")).END_GAP_SUITE,
  },
  {
    name: "fetch-sessions",
    tiers: ["ci"],
    needs: ["cc", "go", "java", "python"],
    load: async () => (await import("./fetch-sessions-suite.ts")).FETCH_SESSIONS_SUITE,
  },
  {
    name: "pending-offsets",
    tiers: ["ci"],
    needs: ["java", "kcat", "python"],
    load: async () => (await import("./pending-offsets-suite.ts")).PENDING_OFFSETS_SUITE,
  },
  {
    name: "refusals",
    tiers: ["ci", "release"],
    needs: ["cc", "go", "java", "python", "root", "ip", "mkfs"],
    load: async () => (await import("./refusals/refusals-suite.ts")).REFUSALS_SUITE,
  },
  {
    name: "security",
    tiers: ["ci"],
    needs: CLIENT_PROGRAMS,
    load: async () => (await import("./client-suites.ts")).SECURITY_SUITE,
  },
  {
    name: "zones",
    tiers: ["ci"],
    needs: ["cc", "java", "python", "go"],
    load: async () => (await import("./zones-suite.ts")).ZONES_SUITE,
  },
  {
    name: "shares",
    tiers: ["release"],
    needs: ["cc", "go", "java", "python"],
    load: async () => (await import("./client-suites.ts")).SHARES_SUITE,
  },
  {
    name: "share-faults",
    tiers: ["release"],
    needs: ["go"],
    load: async () => (await import("./tools/share-faults-suite.ts")).SHARE_FAULTS_SUITE,
  },
  {
    name: "guide",
    tiers: ["release"],
    needs: CLIENT_PROGRAMS,
    load: async () => (await import("./guide-suite.ts")).GUIDE_SUITE,
  },
  {
    name: "comparison",
    tiers: ["release"],
    needs: CLIENT_PROGRAMS,
    load: async () => (await import("./comparison/comparison-suite.ts")).COMPARISON_SUITE,
  },
  {
    name: "kgo",
    tiers: ["release"],
    needs: ["go"],
    load: async () => (await import("./tools/kgo-suite.ts")).KGO_SUITE,
  },
  {
    name: "commands",
    tiers: ["release"],
    needs: ["java"],
    load: async () => (await import("./tools/commands-suite.ts")).COMMANDS_SUITE,
  },
  {
    name: "connect",
    tiers: ["release"],
    needs: ["java"],
    load: async () => (await import("./tools/connect-suite.ts")).CONNECT_SUITE,
  },
  {
    name: "streams",
    tiers: ["release"],
    needs: ["java", "kcat"],
    load: async () => (await import("./tools/streams-suite.ts")).STREAMS_SUITE,
  },
  {
    name: "mirror",
    tiers: ["release"],
    needs: ["java", "kcat"],
    load: async () => (await import("./tools/mirror-suite.ts")).MIRROR_SUITE,
  },
  {
    name: "kafkactl",
    tiers: ["release"],
    needs: ["kafkactl"],
    load: async () => (await import("./tools/operator-suites.ts")).KAFKACTL_SUITE,
  },
  {
    name: "kafdrop",
    tiers: ["release"],
    needs: ["java", "kafdrop", "kcat"],
    load: async () => (await import("./tools/operator-suites.ts")).KAFDROP_SUITE,
  },
  {
    name: "kminion",
    tiers: ["release"],
    needs: ["kcat", "kminion"],
    load: async () => (await import("./tools/operator-suites.ts")).KMINION_SUITE,
  },
  {
    name: "karapace",
    tiers: ["release"],
    needs: ["karapace", "kcat", "python"],
    load: async () => (await import("./tools/operator-suites.ts")).KARAPACE_SUITE,
  },
  {
    name: "debezium",
    tiers: ["release"],
    needs: ["java", "kcat", "postgres"],
    load: async () => (await import("./tools/debezium-suite.ts")).DEBEZIUM_SUITE,
  },
  {
    name: "spring",
    tiers: ["release"],
    needs: ["chromium", "java", "kcat"],
    load: async () => (await import("./tools/spring-suite.ts")).SPRING_SUITE,
  },
  {
    name: "flink",
    tiers: ["release"],
    needs: ["java", "kcat"],
    load: async () => (await import("./tools/processor-suites.ts")).FLINK_SUITE,
  },
  {
    name: "spark",
    tiers: ["release"],
    needs: ["java", "kcat"],
    load: async () => (await import("./tools/processor-suites.ts")).SPARK_SUITE,
  },
  {
    name: "exactly-once",
    tiers: ["release"],
    needs: CLIENT_PROGRAMS,
    load: async () => (await import("./exactly-once/exactly-once-suite.ts")).EXACTLY_ONCE_SUITE,
  },
  {
    name: "verifiable",
    tiers: ["release"],
    needs: ["java", "kcat"],
    load: async () => (await import("./tools/verifiable-suite.ts")).VERIFIABLE_SUITE,
  },
];
