import {
  envNameOf,
  SETTING_NAMES,
  type SettingName,
  settingOf,
} from "../../src/server/settings.ts";
import { code, lines, page, table } from "./markdown.ts";

export function settingsPage(): string {
  const groups = Map.groupBy(SETTING_NAMES, (name) => settingOf(name).group);
  return page("Server settings", [
    lines(
      "This page lists every setting of `proglog serve`. Run `proglog config show` to print the effective value of each",
      "setting and its source. Run `proglog serve --check-config` to validate a configuration without starting the server.",
    ),
    "## Setting a value",
    "The server takes each setting from the first of these sources that defines it. For example, for `data-dir`:",
    lines(
      "1. The flag `--data-dir`.",
      `2. The environment variable ${code(envNameOf("data-dir"))}. A blank variable counts as unset.`,
      "3. The key `data-dir` in the configuration file. This is the file named by `--config` or `PROGLOG_CONFIG`, or else",
      "   `/etc/proglog/proglog.toml` if it exists, except on Windows.",
      "4. The default.",
    ),
    "The configuration file is [TOML](https://toml.io), encoded as UTF-8, or as UTF-16 with a byte-order mark:",
    lines(
      "```toml",
      "topics-max = 50",
      "reflection = false",
      'cors-origins = ["https://example.com"]',
      'zone = "1.10"',
      "```",
    ),
    "An unknown key in the file is an error. An unknown environment variable that starts with `PROGLOG_` causes a warning.",
    "## Value formats",
    lines(
      "- **Counts** are integers without thousands separators: `500000`.",
      '- **Strings** must be quoted in the configuration file, even if they look like numbers: `zone = "1.10"`.',
      "- **Sizes** are a number of bytes, or a number with a unit: `1048576`, `64KiB`, `8MiB`, `1GiB`, `1TiB`.",
      "- **Durations** have one or more units: `500ms`, `30s`, `5m`, `1h30m`, `7d`, `2w`. Sizes and durations ignore case and",
      "  spaces.",
      "- **Paths** are used literally: `~` and `$HOME` are not expanded. To catch mistakes, the server rejects a path that starts",
      "  with either of them, that ends with a space, quote, comment or carriage return, or that is a URL.",
      "  Outside Windows, it also rejects a Windows path.",
      "  Such a path is accepted only if a file or directory with exactly that name exists.",
    ),
    ...[...groups].flatMap(([group, names]) => [
      `## ${group}`,
      table(["Setting", "Value", "Default", "Description"], names.map(settingRow)),
    ]),
  ]);
}

function settingRow(name: SettingName): string[] {
  const { type, help, fallback } = settingOf(name);
  const values = type.placeholder ?? "`on` or `off`; the flag takes no value";
  const printed = type.print(fallback);
  return [
    code(name),
    type.range === undefined ? values : `${values}, ${type.range}`,
    printed === "" ? "" : code(printed),
    help,
  ];
}
