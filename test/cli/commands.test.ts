// @tiers fast ci
// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { UsageError } from "../../src/base/command-errors.ts";
import {
  type Command,
  GLOBAL_FLAGS,
  parseCommandLine,
  type Request,
} from "../../src/cli/command.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { helpText } from "../../src/cli/help.ts";
import { runCli } from "../support/in-process/cli.ts";
import { fromTier } from "../support/tier.ts";

const COMMANDS = await allCommands();

function refusal(line: string): string {
  try {
    parse(line);
  } catch (thrown) {
    assert.ok(thrown instanceof UsageError, String(thrown));
    return thrown.message;
  }
  assert.fail(`"${line}" was accepted`);
}

function parse(line: string): Request {
  return parseCommandLine(line === "" ? [] : line.split(" "), COMMANDS);
}

function run(line: string) {
  const request = parse(line);
  assert.equal(request.kind, "run");
  return request as Extract<Request, { kind: "run" }>;
}

test("a wrong word gets a suggestion", () => {
  assert.equal(refusal("consum x"), 'Unknown command "consum". Did you mean "consume"?');
  assert.equal(refusal("topic creat x"), 'Unknown command "topic creat". Did you mean "create"?');
  assert.equal(
    refusal("topic zzzzzz"),
    'Unknown command "topic zzzzzz": create, list, get, describe, update, delete, trim, add-partitions',
  );
  assert.match(refusal("topic"), /^"proglog topic" needs a subcommand: create, /);
  assert.equal(refusal("consume x --formt json"), 'Unknown flag --formt. Did you mean "--format"?');
  assert.equal(refusal("help topik"), 'Unknown command "topik". Did you mean "topic"?');
  const all =
    /^Unknown command "xyzzyxyzzy": serve, produce, consume, latest, delete-keys, topic, group, queue, job, schedule, relay, transaction, backup, restore, archive, token, access, whoami, health, top, cluster, cert, log, /;
  assert.match(refusal("xyzzyxyzzy"), all);
  assert.match(refusal("help xyzzyxyzzy"), all);
});

test("a flag of another command is refused by the one that has no use for it, and never proposed", () => {
  assert.equal(refusal("consume x --outptu json"), "Unknown flag --outptu");
  assert.equal(
    refusal("topic list --outptu json"),
    'Unknown flag --outptu. Did you mean "--output"?',
  );
  assert.equal(refusal("topic list --follow"), '"proglog topic list" has no flag --follow');
});

test("values that are missing, too many or none of the choices are refused", () => {
  assert.equal(refusal("consume"), '"proglog consume" needs TOPIC');
  assert.equal(refusal("consume a b"), 'Unexpected argument "b" after "proglog consume"');
  assert.match(refusal("consume a --server"), /^--server needs a value: HOST:PORT,\.\.\.$/);
  assert.match(
    refusal("consume a --server --follow"),
    /^--server needs a value, but --follow looks like a/,
  );
  assert.match(refusal("produce a -k -x"), /^-k needs a value, .* write --key=-x$/);
  assert.equal(refusal("consume a --follow=yes"), "--follow takes no value");
  assert.equal(
    refusal("topic list -o yaml"),
    'Cannot read -o: "yaml" is not a valid choice; expected table or json',
  );
});

test("flags stand anywhere, with =, or short and glued", () => {
  for (const line of [
    "--server h:1 consume orders -n 5 --offset -10",
    "consume --server=h:1 orders --offset=-10 -n5",
    "consume -n 9 -n 5 orders --offset -10 --server h:1",
  ]) {
    const { command, input } = run(line);
    assert.deepEqual(command.words, ["consume"]);
    assert.equal(input.argument("TOPIC"), "orders");
    assert.equal(input.value("server"), "h:1");
    assert.equal(input.value("offset"), "-10");
    assert.equal(input.value("count"), "5");
  }
});

test("a repeatable flag keeps every value, and an alias finds its command", () => {
  const { input } = run("produce t -H a=1 --header b=2");
  assert.deepEqual(input.values("header"), ["a=1", "b=2"]);
  assert.deepEqual(run("topic ls").command.words, ["topic", "list"]);
});

test("help and version are understood wherever they stand", () => {
  assert.deepEqual(parse(""), { kind: "help", words: [] });
  assert.deepEqual(parse("help topic create"), { kind: "help", words: ["topic", "create"] });
  assert.deepEqual(parse("topic create --help"), { kind: "help", words: ["topic", "create"] });
  assert.deepEqual(parse("-h consume a"), { kind: "help", words: ["consume"] });
  assert.deepEqual(parse("topic -h"), { kind: "help", words: ["topic"] });
  assert.deepEqual(parse("--version"), { kind: "version" });
});

test(
  "a flag may stand before its command, also when its name takes a value in another one",
  fromTier("ci"),
  () => {
    for (const command of COMMANDS) {
      const line = [...command.words, ...command.arguments.map(({ name }) => name)];
      for (const { name, placeholder, type } of command.flags) {
        const flag = placeholder === undefined ? [`--${name}`] : [`--${name}`, "?"];
        for (const args of [
          [...flag, ...line],
          [...line, ...flag],
        ]) {
          const read = () => {
            const request = parseCommandLine(args, COMMANDS);
            assert.ok(request.kind === "run" && request.command === command, args.join(" "));
            assert.equal(request.input.value(name), flag[1], args.join(" "));
            for (const argument of command.arguments) {
              assert.equal(request.input.optionalArgument(argument.name), argument.name);
            }
          };
          // Its value was seen, and is none of that type.
          if (type === undefined) read();
          else assert.throws(read, new RegExp(`^UsageError: Cannot read --${name}: `));
        }
      }
    }
  },
);

test("a short flag means one name in all commands", () => {
  const names = new Map<string, string>();
  for (const { short, name } of [...COMMANDS.flatMap(({ flags }) => flags), ...GLOBAL_FLAGS]) {
    if (short === undefined) continue;
    assert.equal(names.get(short) ?? name, name, `-${short}`);
    names.set(short, name);
  }
});

test("the first page of help fits a terminal, and leads to every command", () => {
  const first = helpText([], COMMANDS);
  // The last line is that of the prompt.
  assert.ok(first.split("\n").length <= 24, first);
  assert.doesNotMatch(first, /.{81}/);
  assert.match(first, /proglog help all$/m);
  assert.match(first, /proglog help api$/m);
  assert.match(first, /web console/);
  assert.deepEqual(parse("help all"), { kind: "help", words: ["all"] });
  const all = helpText(["all"], COMMANDS);
  for (const { words } of COMMANDS) {
    assert.match(first, new RegExp(` ${words[0]}(,|$)`, "m"));
    assert.equal(all.match(new RegExp(`^  proglog ${words.join(" ")}\\s`, "gm"))?.length, 1);
  }
  const everyday = first.match(/(?<=^ {2})[a-z].*?(?= {2})/gm) ?? assert.fail(first);
  for (const usage of everyday) assert.ok(all.includes(`proglog ${usage} `), usage);
  assert.match(all, /^Exit codes:$/m);
});

test("help leads with examples that parse, and ends with where the documentation is", () => {
  for (const command of COMMANDS) {
    const text = helpText(command.words, COMMANDS);
    const lines = text.trimEnd().split("\n");
    assert.equal(lines[2], "Examples:");
    assert.match(lines.at(-1) ?? "", /^Documentation: /);
    assert.ok(Math.max(...lines.map((line) => line.length)) <= 100, command.words.join(" "));
    const examples = Object.keys(command.examples);
    assert.ok(examples.length >= 2);
    for (const line of examples) checkExample(command, line);
  }
  assert.match(helpText([], COMMANDS), /^proglog: /);
  assert.match(helpText(["topic"], COMMANDS), /topic trim/);
});

/** The part of an example that is ours: between pipes, without redirections. */
function checkExample(command: Command, line: string): void {
  const parts = line.split(/[|]|<\(|\)|>/).map((part) => part.trim());
  const ours = parts.filter((part) => part.startsWith("proglog "));
  assert.ok(ours.length > 0, line);
  const found = ours.map((part) => {
    const words = (part.match(/'[^']*'|\S+/g) ?? []).map((word) => word.replaceAll("'", ""));
    return parseCommandLine(words.slice(1), COMMANDS);
  });
  assert.ok(
    found.some((request) => request.kind === "run" && request.command === command),
    line,
  );
}

// Goal: what a shell offers is what the parser takes. The shells themselves: e2e/terminal.test.ts.
async function completed(line: string): Promise<string[]> {
  const { code, stdout, stderr } = await runCli(["__complete", ...line.split(" ").slice(1)]);
  assert.deepEqual([code, stderr], [0, ""]);
  const lines = stdout.toString().split("\n").slice(0, -1);
  return lines.map((candidate) => candidate.split("\t")[0] ?? "");
}

test("nouns, verbs, flags and choices are completed", async () => {
  assert.deepEqual(await completed("proglog con"), ["consume", "config"]);
  const verbs = ["create", "list", "get", "describe", "update", "delete", "trim", "add-partitions"];
  assert.deepEqual(await completed("proglog topic "), verbs);
  assert.deepEqual(await completed("proglog help topic "), verbs);
  assert.deepEqual(await completed("proglog topic cr"), ["create"]);
  assert.deepEqual(await completed("proglog cluster re"), ["remove", "rebalance"]);
  assert.deepEqual(await completed("proglog --server h:1 topic tr"), ["trim"]);
  assert.deepEqual(await completed("proglog topic list -o "), ["table", "json"]);
  assert.deepEqual(await completed("proglog topic list --output=j"), ["--output=json"]);
  assert.deepEqual(await completed("proglog completion "), ["bash", "zsh", "fish"]);
  assert.deepEqual(await completed("proglog nosuch "), []);
});

test("only flags that the command has are offered, once unless it takes several", async () => {
  assert.deepEqual(await completed("proglog consume orders --fo"), ["--follow", "--format"]);
  assert.deepEqual(await completed("proglog consume orders -f --fo"), ["--format"]);
  assert.deepEqual(await completed("proglog consume orders --out"), []);
  assert.deepEqual(await completed("proglog produce orders -H a=1 --hea"), [
    "--header",
    "--header-line",
  ]);
  assert.deepEqual(await completed("proglog topic create orders --max-rec"), [
    "--max-record-bytes",
  ]);
});

test("names of files are left to the shell", async () => {
  for (const line of [
    "log verify ",
    "produce orders ",
    "topic list --tls-ca ",
    "serve --config=",
  ]) {
    assert.deepEqual(await completed(`proglog ${line}`), [":files"], line);
  }
});
