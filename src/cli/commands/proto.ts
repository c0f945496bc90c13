import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { platformCode } from "../../base/errors.ts";
import { stateOf } from "../../platform/platform-errors.ts";
import { type Command, flag } from "../command.ts";

/**
 * Returns the public protos, their buf.yaml and the buf templates, by relative path with "/" as the separator.
 * The texts are loaded only now, so that other commands do not pay for them.
 */
export async function protoFiles(): Promise<Readonly<Record<string, string>>> {
  return (await import("../../gen/proto-files.ts")).FILES;
}

export const protoCommand: Command = {
  words: ["proto"],
  summary: "Write the API's proto files, and buf templates that generate clients.",
  examples: {
    "proglog proto api": "Write the files to the directory api.",
    "proglog proto api --force": "After an upgrade, replace them with those of this version.",
  },
  arguments: [{ name: "DIR", help: "Directory for the files. It is created if necessary." }],
  flags: [flag("--force", "Overwrite files that have different contents.")],
  details: [
    "The templates generate clients for Connect, gRPC and gRPC-Web in TypeScript, Go, Python and Kotlin. Each begins with the commands that install its plugins and run buf (https://buf.build). For complete programs, see docs/guides/connect.md.",
  ],
  async run(input, context) {
    const dir = input.argument("DIR");
    if (dir === "") throw new UsageError("DIR is empty. Name a directory, such as api");
    const files = Object.entries(await protoFiles());
    const missing = new Map<string, string>();
    const changed = new Map<string, string>();
    for (const [name, text] of files) {
      const file = join(dir, name);
      const found = await readExisting(file);
      if (found !== text) (found === undefined ? missing : changed).set(file, text);
    }
    if (changed.size > 0 && !input.has("force")) {
      const lines = [
        "Nothing was written, because these files exist and have different contents:",
        ...changed.keys(),
        "Choose another directory, or add --force to overwrite them, as after an upgrade.",
      ];
      throw new CommandError(lines.join("\n"), { exitCode: EXIT.refused });
    }
    for (const [file, text] of [...missing, ...changed]) await write(file, text);
    const templates = files.filter(([name]) => name.startsWith("buf.gen."));
    context.say(
      [
        missing.size + changed.size === 0
          ? `The files in ${dir} are up to date.`
          : `Wrote the proto files and buf templates to ${dir}.`,
        "To generate a client, run the commands at the top of your language's template:",
        ...templates.map(([name]) => join(dir, name)),
      ].join("\n"),
    );
  },
};

/** Returns undefined if the file does not exist. */
async function readExisting(file: string): Promise<string | undefined> {
  try {
    return await readFile(file, "utf8");
  } catch (cause) {
    if (platformCode(cause) === "ENOENT") return undefined;
    throw cannotWrite(file, cause);
  }
}

async function write(file: string, text: string): Promise<void> {
  try {
    await mkdir(dirname(file), { recursive: true });
    await writeFile(file, text);
  } catch (cause) {
    throw cannotWrite(file, cause);
  }
}

function cannotWrite(file: string, cause: unknown): CommandError {
  const advice = "Choose a directory that you can write to.";
  return new CommandError(`Cannot write ${file}: ${stateOf(cause)}\n${advice}`, { cause });
}
