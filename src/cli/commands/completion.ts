import { UsageError } from "../../base/command-errors.ts";
import {
  type ArgumentSpec,
  COMPLETE_WORD,
  type Command,
  commandInput,
  type FlagSpec,
  findCommand,
  flagsFor,
  GLOBAL_FLAGS,
  HELP_ALL,
  HELP_API,
  spellingsOf,
  tokensOf,
} from "../command.ts";
import type { CommandContext } from "../context.ts";
import { SERVER_FLAGS, withServer } from "../server-connection.ts";

const SHELLS = ["bash", "zsh", "fish"] as const;
type Shell = (typeof SHELLS)[number];

export const completionCommand: Command = {
  words: ["completion"],
  summary: "Print a shell completion script.",
  examples: {
    "source <(proglog completion bash)":
      "Enable completion in bash. Add the line to ~/.bashrc to make it permanent.",
    "source <(proglog completion zsh)":
      "Enable completion in zsh. Add the line to ~/.zshrc to make it permanent.",
    "proglog completion fish > ~/.config/fish/completions/proglog.fish":
      "Install completion for fish.",
  },
  arguments: [{ name: "SHELL", help: `One of ${SHELLS.join(", ")}.`, offers: SHELLS }],
  flags: [],
  details: [
    "The script gets its suggestions from proglog itself, so you do not need to regenerate it after an upgrade. Topic names come from the server given by --server or PROGLOG_SERVER.",
    "You can also install the script as a file: for zsh, as `_proglog` in a directory in $fpath; for bash, as `proglog` in /usr/share/bash-completion/completions.",
  ],
  async run(input, context) {
    const name = input.argument("SHELL");
    const shell = SHELLS.find((known) => known === name);
    if (shell === undefined) {
      throw new UsageError(`Unknown shell "${name}", expected one of ${SHELLS.join(", ")}`);
    }
    context.stdout.appendText(COMPLETIONS[shell]);
  },
};

/**
 * Bash also splits words at `:` and `=`, and replaces only the last part. So the line is split at spaces here, and the
 * other parts are removed from each reply. Works with the bash 3.2 of macOS.
 */
const BASH = `# bash completion for proglog
_proglog() {
  local line="\${COMP_LINE:0:COMP_POINT}" piece="\${COMP_WORDS[COMP_CWORD]}" last="" word
  local -a words
  read -ra words <<< "$line"
  case "$line" in *[[:space:]]) words+=("") ;; esac
  last="\${words[\${#words[@]}-1]}"
  case "$piece" in [:=]) piece="" ;; esac
  COMPREPLY=()
  while IFS=$'\\t' read -r word _; do
    if [ "$word" = ":files" ]; then
      compopt -o default 2>/dev/null
      while IFS= read -r word; do COMPREPLY+=("$word"); done < <(compgen -f -- "$piece")
    else
      COMPREPLY+=("\${word#"\${last%"$piece"}"}")
    fi
  done < <("\${1/#\\~/$HOME}" ${COMPLETE_WORD} "\${words[@]:1}" 2>/dev/null)
}
complete -F _proglog proglog
`;

/** Works as a file of $fpath, where the first line names the command, and when it is sourced. */
const ZSH = `#compdef proglog
_proglog() {
  local line hasFiles=""
  local -a found
  for line in "\${(@f)$("\${words[1]/#\\~/$HOME}" ${COMPLETE_WORD} "\${(@Q)words[2,CURRENT]}" 2>/dev/null)}"; do
    case "$line" in
      :files) hasFiles=1 ;;
      ?*) found+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}") ;;
    esac
  done
  if [[ -n "$hasFiles" ]]; then _files; else _describe -V proglog found; fi
}
if [[ "\${funcstack[1]}" = _proglog ]]; then
  _proglog "$@"
else
  (( $+functions[compdef] )) || { autoload -Uz compinit && compinit -i; }
  compdef _proglog proglog
fi
`;

const FISH = `# fish completion for proglog
function __proglog_complete
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    for line in (command $words[1] ${COMPLETE_WORD} $words[2..-1] "$typed" 2>/dev/null)
        if test "$line" = ":files"
            __fish_complete_path "$typed"
        else
            echo $line
        end
    end
end
complete -c proglog -f -a '(__proglog_complete)'
`;

export const COMPLETIONS: Readonly<Record<Shell, string>> = { bash: BASH, zsh: ZSH, fish: FISH };

/** A line that tells the shell to offer names of files, besides the other lines. */
const FILES = ":files";

/** The shell is blocked meanwhile. */
const TOPICS_TIMEOUT = "2s";

const TOPICS_MAX = 1_000;

/** The candidates at a place: words with their meanings, or names that only the disk or a server knows. */
type Offer = readonly (readonly [word: string, meaning: string])[] | "files" | "topics";

/**
 * Prints the candidates for the last word, one a line, each with a tab and its meaning. Never fails, since a shell
 * cannot show errors meanwhile.
 *
 * @param line the words after `proglog`; the last one is being typed, and may be empty
 */
export async function complete(
  line: readonly string[],
  commands: readonly Command[],
  context: CommandContext,
): Promise<void> {
  const typed = line.at(-1) ?? "";
  const before = line.slice(0, -1);
  const [, name, begun] = /^(--[^=]+=)(.*)$/.exec(typed) ?? [];
  // `--output=js` is completed as `--output js` is, with the flag before each answer.
  const words = name === undefined ? before : [...before, name.slice(0, -1)];
  const offer = offerAt(words, begun ?? typed, commands);
  if (offer === "files") {
    context.stdout.appendLine(FILES);
    return;
  }
  const found = offer === "topics" ? await topicNames(words, begun ?? typed, context) : offer;
  for (const [word, meaning] of found) {
    const isFitting = word.startsWith(begun ?? typed);
    if (isFitting) context.stdout.appendLine(`${name ?? ""}${word}\t${meaning}`);
  }
}

function offerAt(before: readonly string[], typed: string, commands: readonly Command[]): Offer {
  const every = flagsFor(before, commands);
  const { words, options } = tokensOf(before, every);
  const last = options.at(-1);
  const flag = every.findLast(({ name }) => name === last?.name);
  const isValue = flag?.placeholder !== undefined && last?.value === undefined;
  const isHelp = words[0] === "help";
  const given = isHelp ? words.slice(1) : words;
  const command = findCommand(given, commands);
  if (isValue) {
    const own = command?.flags.find(({ name }) => name === flag.name) ?? flag;
    return valuesOf(own);
  }
  if (command === undefined) {
    if (typed.startsWith("-")) return flagsOf(GLOBAL_FLAGS);
    return nextWords(given, isHelp, commands);
  }
  if (typed.startsWith("-") && !before.includes("--")) {
    const used = options.map((option) => option.name);
    const left = command.flags.filter(
      ({ name, isRepeatable }) => isRepeatable === true || !used.includes(name),
    );
    return flagsOf([...left, ...GLOBAL_FLAGS.slice(0, 1)]);
  }
  const argument = command.arguments[given.length - command.words.length];
  return argument === undefined || isHelp ? [] : argumentOffer(argument);
}

function flagsOf(flags: readonly FlagSpec[]): Offer {
  return flags.map((one) => [`--${one.name}`, one.help]);
}

/** The commands that go on from `words`, by their next word. */
function nextWords(words: readonly string[], isHelp: boolean, commands: readonly Command[]): Offer {
  const next = new Map<string, string>();
  for (const command of commands) {
    const word = command.words[words.length];
    if (word === undefined || words.some((given, at) => command.words[at] !== given)) continue;
    const isWhole = command.words.length === words.length + 1;
    const others = commands.filter((other) => other.words[0] === word);
    const verbs = others.map((other) => other.words[1] ?? "").join(", ");
    if (!isWhole) next.set(word, verbs);
    else for (const spelling of spellingsOf(command)) next.set(spelling, command.summary);
  }
  if (words.length === 0 && !isHelp) next.set("help", "Show help for a command.");
  if (words.length === 0 && isHelp) {
    next.set(HELP_ALL, "List all commands.");
    next.set(HELP_API, "Show how to call the API with curl or a generated client.");
  }
  return [...next];
}

function valuesOf({ type, placeholder = "" }: FlagSpec): Offer {
  if (type?.choices !== undefined) return type.choices.map((choice) => [choice, ""]);
  return /\b(FILE|DIR)\b/.test(placeholder) ? "files" : [];
}

function argumentOffer({ name, offers }: ArgumentSpec): Offer {
  if (offers === "topics" || name === "TOPIC") return "topics";
  if (offers !== undefined) return offers.map((word) => [word, ""]);
  return name === "FILE" || name === "DIR" ? "files" : [];
}

/** Asks the server that the line names, as the command itself would. */
async function topicNames(
  before: readonly string[],
  prefix: string,
  context: CommandContext,
): Promise<readonly (readonly [string, string])[]> {
  const { options } = tokensOf(before, SERVER_FLAGS);
  const flags = new Map([["timeout", [TOPICS_TIMEOUT]]]);
  for (const { name, value } of options) {
    const isKnown = SERVER_FLAGS.some((flag) => flag.name === name);
    if (isKnown && name !== "timeout" && value !== undefined) flags.set(name, [value]);
  }
  try {
    return await withServer(commandInput(new Map(), flags), context, async (server) => {
      const request = { namePrefix: prefix, pageSize: TOPICS_MAX };
      const { topics } = await server.topics.listTopics(request);
      return topics.map((topic) => [topic.name, "topic"] as const);
    });
  } catch {
    return [];
  }
}
