import { versionInfo } from "../../server/version.ts";
import { type Command, OUTPUT_FLAG } from "../command.ts";
import { columns } from "../results.ts";

/** Also what `--version` does. */
export const versionCommand: Command = {
  words: ["version"],
  summary: "Print version information.",
  examples: {
    "proglog version": "Print the version, revision and runtime. Include them in bug reports.",
    "proglog version -o json": "Print the same information as JSON.",
  },
  arguments: [],
  flags: [OUTPUT_FLAG],
  async run(_input, context) {
    const info = versionInfo();
    const rows = [
      ["proglog", info.version],
      ["revision", info.revision],
      ["runtime", info.runtime],
      ["on-disk format", info.formatVersion],
      ["platform", info.platform],
    ];
    context.print(JSON.stringify(info), columns(rows));
  },
};
