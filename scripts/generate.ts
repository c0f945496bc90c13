/** `npm run generate`: writes the generated files, which are committed. */
import { runByName } from "./by-name.ts";
import { GENERATORS } from "./generate/generators.ts";

runByName("generate", {
  all: [
    "node scripts/generate/all.ts",
    `Runs these in turn: ${Object.keys(GENERATORS).join(", ")}`,
  ],
  ...GENERATORS,
  kafka: [
    "node scripts/generate/kafka.ts",
    "The tables of Kafka's messages, after an upgrade of Kafka",
  ],
  raft: ["node scripts/build/raft-wasm.ts", "The WebAssembly module of etcd's Raft"],
  codecs: ["node scripts/build/codecs-wasm.ts", "The WebAssembly module of the codecs"],
  kubernetes: [
    "node scripts/generate/kubernetes-schemas.ts",
    "The schemas against which the Helm chart is validated",
  ],
});
