import { setTimeout as pause } from "node:timers/promises";
import { CommandError, EXIT } from "../../base/command-errors.ts";
import { SILENT_LOGGER } from "../../base/environment.ts";
import { platformCode } from "../../base/errors.ts";
import { choice } from "../../base/setting-types.ts";
import { withoutSecrets } from "../../base/url-secrets.ts";
import { isAlive } from "../../platform/process.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { CAN_SEND_SIGNALS } from "../../platform/signals.ts";
import { readAccessRules, readClusterProofs } from "../../server/access-files.ts";
import { type LoadedSettings, loadSettings } from "../../server/load-settings.ts";
import {
  LOG_LEVEL_FILE,
  LOG_LEVELS,
  requestLogLevel,
  takeLogLevel,
} from "../../server/log-level-request.ts";
import { envNameOf, SETTING_NAMES, type SettingName, settingOf } from "../../server/settings.ts";
import { readTlsFiles } from "../../server/tls-files.ts";
import { checkAuthorities, warnOfTls } from "../../server/tls-warnings.ts";
import { holderOf } from "../../storage/directory-lock.ts";
import {
  type Command,
  type CommandInput,
  type FlagSpec,
  flag,
  OUTPUT_FLAG,
  readValue,
} from "../command.ts";
import { endingOf } from "../errors.ts";
import { openDirectory } from "../offline/data-directory.ts";
import { table } from "../results.ts";

const LOOK_MS = 50;
const ANSWER_MS = 5_000;

/** Why a signal cannot be sent to the process. */
const WHYS: Readonly<Record<string, string>> = {
  ESRCH: "it is running in another container. Run this command there",
  EPERM: "it belongs to another user. Run this command as that user",
};

export const logLevelCommand: Command = {
  words: ["config", "log-level"],
  summary: "Change a running server's log level until the next restart or SIGHUP.",
  examples: {
    "proglog config log-level /var/lib/proglog debug": "Turn on debug logging.",
    "proglog config log-level /var/lib/proglog info": "Return to the default level.",
  },
  arguments: [
    { name: "DIR", help: "Data directory of a server on this machine." },
    { name: "LEVEL", help: `One of ${LOG_LEVELS.join(", ")}.`, offers: LOG_LEVELS },
  ],
  flags: [],
  details: [
    "Run this command on the server's machine, as the user that runs the server. It does not work over the network.",
    "The command sends SIGHUP, so the server also reloads its TLS files. To change the level permanently, use the --log-level setting.",
  ],
  async run(input, context) {
    const name = input.argument("DIR");
    const level = readValue(input.argument("LEVEL"), "LEVEL", choice(...LOG_LEVELS));
    if (!CAN_SEND_SIGNALS) {
      throw new CommandError(
        `Cannot change the log level: Windows cannot send SIGHUP. Restart the server with --log-level ${level}`,
      );
    }
    const { fs } = await openDirectory(name);
    const pid = (await holderOf(fs, isAlive))?.pid;
    if (pid === undefined) {
      const message = `Cannot change the log level: no server is using ${name}`;
      throw new CommandError(message, { exitCode: EXIT.unavailable });
    }
    await requestLogLevel(name, level);
    try {
      process.kill(pid, "SIGHUP");
      const endMs = performance.now() + ANSWER_MS;
      while (await fs.exists(LOG_LEVEL_FILE)) {
        if (performance.now() > endMs) throw new CommandError("it did not respond");
        await pause(LOOK_MS);
      }
    } catch (cause) {
      await takeLogLevel(name);
      const why = WHYS[platformCode(cause) ?? ""] ?? (cause as Error).message;
      const message = `Cannot change the log level of process ${pid}: ${why}`;
      throw new CommandError(message, { cause });
    }
    context.say(`Set the log level of process ${pid} to ${level}`);
  },
};

export const SETTING_FLAGS: readonly FlagSpec[] = [
  flag(
    "--config FILE",
    "TOML configuration file. Default: /etc/proglog/proglog.toml, if it exists, except on Windows.",
    {
      env: "PROGLOG_CONFIG",
    },
  ),
  ...SETTING_NAMES.map(toFlag),
];

export const serveCommand: Command = {
  words: ["serve"],
  summary: "Run a server, which includes the web console.",
  examples: {
    "proglog serve":
      "Listen on 127.0.0.1:8400 and store data in ./data. The console is at http://127.0.0.1:8400/.",
    "proglog serve --listen 127.0.0.1:0 --data-dir /var/lib/proglog":
      "Listen on a free port, which is printed when the server is ready.",
    "proglog serve --listen 0.0.0.0:8400 --tls-cert s.pem --tls-key s.key --tls-client-ca ca.pem":
      "Accept connections from other machines that present a client certificate.",
  },
  arguments: [],
  flags: [
    flag("--check-config", "Validate the settings and the files that they refer to, then exit."),
    ...SETTING_FLAGS,
  ],
  details: [
    "When the server is ready, it prints the line `listening on HOST:PORT` to standard error, where it also writes its log. On a terminal, it also prints the URL of the console.",
    "SIGTERM or SIGINT starts a graceful shutdown: the server finishes the requests in flight and saves its state. A second signal makes it exit immediately. SIGHUP reloads the log level and the files used for TLS and authentication.",
  ],
  async run(input, context) {
    let loaded: LoadedSettings;
    const load = async () => {
      loaded = await loadSettings(settingsFrom(input), context.env);
      return loaded;
    };
    if (input.has("check-config")) {
      const { settings, warnings } = await load();
      const tls = await readTlsFiles(settings);
      checkAuthorities(settings, tls);
      await readClusterProofs(settings);
      await readAccessRules(settings, new SystemClock(), SILENT_LOGGER);
      const faults = warnOfTls(settings, tls, Date.now());
      for (const warning of [...warnings, ...faults]) context.say(`Warning: ${warning}`);
      context.say("The configuration is valid");
      return;
    }
    // Half of the program, which other commands do not need.
    const { runServer } = await import("../../server/run-server.ts");
    const { interrupted, isStderrTerminal } = context;
    const { onListening } = context.observer;
    const failure = await runServer(load, interrupted, isStderrTerminal, (server, logger) => {
      const { address } = server;
      logger.print(`listening on ${address}`);
      // An observer prints its own introduction.
      if (isStderrTerminal && onListening === undefined)
        logger.print(`The console is at ${server.consoleUrl}`);
      void logger.flush().then(() => onListening?.(address, loaded.settings));
    });
    if (failure !== undefined) context.exitCode = endingOf(failure.error).exitCode;
  },
};

export const configShowCommand: Command = {
  words: ["config", "show"],
  summary: "Show the value and origin of every server setting.",
  examples: {
    "proglog config show": "Show the settings that `proglog serve` would use in this environment.",
    "proglog config show --config proglog.toml -o json":
      "Include a configuration file, and print one JSON object per setting.",
  },
  arguments: [],
  flags: [OUTPUT_FLAG, ...SETTING_FLAGS],
  details: [
    "Flags override environment variables, which override the configuration file, which overrides the defaults.",
    "The credentials and the query of a URL are shown as `***`.",
  ],
  async run(input, context) {
    const { settings, origins, file, warnings } = await loadSettings(
      settingsFrom(input),
      context.env,
    );
    for (const warning of warnings) context.say(`Warning: ${warning}`);
    const shown = SETTING_NAMES.map((name) => {
      const value = withoutSecrets(settingOf(name).type.print(settings[name]));
      return { name, value, origin: origins[name] };
    });
    const rows = shown.map(({ name, value, origin }) => [
      name,
      value,
      origin === "file" ? `file ${file}` : origin,
    ]);
    const lines = shown.map((setting) => JSON.stringify(setting));
    context.print(lines.join("\n"), table(["NAME", "VALUE", "ORIGIN"], rows));
  },
};

/** The settings among the flags, as text; a flag without a value is `on`. */
function settingsFrom(input: CommandInput): Record<string, string> {
  const given = SETTING_FLAGS.filter(({ name }) => input.has(name));
  return Object.fromEntries(given.map(({ name }) => [name, input.value(name) ?? "on"]));
}

function toFlag(name: SettingName): FlagSpec {
  const { type, help, fallback } = settingOf(name);
  const printed = type.print(fallback);
  return {
    name,
    // The first sentence; docs/reference/settings.md has all of it.
    help: `${help.split(". ")[0]?.replace(/\.$/, "").replaceAll("`", "")}.`,
    env: envNameOf(name),
    ...(type.placeholder === undefined ? {} : { placeholder: type.placeholder }),
    ...(type.choices === undefined || type.placeholder === undefined ? {} : { type }),
    ...(printed === "" || type.placeholder === undefined ? {} : { fallback: printed }),
  };
}
