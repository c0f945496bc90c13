import { existsSync } from "node:fs";
import { constants } from "node:os";
import { messageOf, platformCode } from "../base/errors.ts";
import { type HostPort, printHostPort } from "../base/text.ts";

/** What a platform's code means for the file that was named, and what to do about it. */
const STATES: Readonly<Record<string, string>> = {
  ENOENT: "no such file or directory",
  EACCES: "permission denied",
  EPERM: "permission denied",
  EROFS: "the file system is read-only",
  EEXIST: "a file with that name already exists",
  ENOTDIR: "a component of the path is not a directory",
  EISDIR: "it is a directory, not a file",
  ENOSPC: "the disk is full",
  EDQUOT: "the disk quota is exceeded",
  EFBIG: "the file would exceed the maximum file size",
  EIO: "the disk reports an I/O error",
  EMFILE: "too many open files; raise the limit (ulimit -n)",
  ENFILE: "too many open files on this machine",
  ENAMETOOLONG: "the file name is too long",
  ELOOP: "the path has too many symbolic links",
};

/** Codes of errors about permissions, not about the disk. */
const PERMISSION_CODES: readonly (string | undefined)[] = ["EACCES", "EPERM", "EROFS"];

const NO_LINK_CODES: readonly string[] = ["ENOTSUP", "EOPNOTSUPP", "ENOSYS", "EPERM"];

const DOINGS: Readonly<Record<string, string>> = {
  mkdir: "create the directory",
  scandir: "list the directory",
  opendir: "list the directory",
  open: "open",
  read: "read",
  write: "write",
  stat: "access",
  access: "read",
};

/** Adds the code to an error of Deno. For some, such as EAGAIN, EFBIG and EDQUOT, it has only a number in the message. */
export function withSystemCode<T>(thrown: T): T {
  if (!(thrown instanceof Error) || process.platform === "win32") return thrown;
  const number = Number(/\(os error (\d+)\)/.exec(thrown.message)?.[1]);
  const [code] = Object.entries(constants.errno).find(([, value]) => value === number) ?? [];
  return code === undefined ? thrown : Object.assign(thrown, { code });
}

/** A clause for the code of a platform error; the code itself when it is a rare one. */
export function stateOf(thrown: unknown): string {
  const code = platformCode(thrown);
  return STATES[code ?? ""] ?? code ?? "unknown error";
}

/** True when the user that runs this may not do it. */
export function isPermissionError(thrown: unknown): boolean {
  return PERMISSION_CODES.includes(platformCode(thrown));
}

/** True if `link` has failed because the file system has no hard links, as FAT and exFAT. Windows reports that as EISDIR. */
export function lacksHardLinks(thrown: unknown, platform = process.platform): boolean {
  const code = platformCode(thrown) ?? "";
  return NO_LINK_CODES.includes(code) || (platform === "win32" && code === "EISDIR");
}

/** `Cannot create the directory /x: ...` for an error of a system call, which names itself and its path. */
export function describePlatformError(error: Error): string {
  const { syscall, path } = error as { readonly syscall?: unknown; readonly path?: unknown };
  const name = typeof syscall === "string" ? syscall : "use";
  const place = typeof path === "string" ? ` ${path}` : "";
  return `Cannot ${DOINGS[name] ?? name}${place}: ${stateOf(error)}`;
}

/** A comment behind a value, which files of variables such as those of `docker run --env-file` do not know. */
export const COMMENT = /(?:^|\s)#/;

/** Signs in a path that a shell, an editor or Windows left there, and what to do about them. */
const FAULTS: readonly (readonly [RegExp, string])[] = [
  [/\uFFFD/, "contains bytes that are not valid UTF-8"],
  [COMMENT, "contains a comment, which would become part of the path: remove it"],
  [/\r$/, "ends with a carriage return (a Windows line ending): remove it"],
  [/^[\s\p{Cf}]|[\s\p{Cf}]$/u, "begins or ends with a space or an invisible character: remove it"],
  [/\p{Cc}/u, "contains a control character"],
  [/^["'\u2018-\u201F]|["'\u2018-\u201F]$/, "begins or ends with a quote: remove the quotes"],
  [/^~/, "begins with ~, which only a shell expands: use the full path"],
  [
    /\$[\w{(]|%\w+%|`|\{\{/,
    "contains a variable, which only a shell or a template expands: use the full path",
  ],
  [/^[a-z]{2,}:\/|^file:/i, "is a URL, expected a path"],
  [/[;,]$/, "ends with a comma or semicolon: remove it"],
];

/** Outside Windows, a backslash or a drive letter would become a part of a file's name. */
const WINDOWS_PATH = [
  /\\|^[a-z]:\//i,
  "is a Windows path: use forward slashes and no drive letter",
] as const;

/** Why a file or directory could not be read, for the end of a message. */
export function describeUnreadable(path: string, cause: unknown): string {
  return (platformCode(cause) === "ENOENT" ? pathFault(path) : undefined) ?? stateOf(cause);
}

/** Why a path looks like a mistake; undefined when it does not. */
export function pathFault(path: string, platform = process.platform): string | undefined {
  const faults = platform === "win32" ? FAULTS : [...FAULTS, WINDOWS_PATH];
  const fault = faults.find(([pattern]) => pattern.test(path))?.[1];
  return fault === undefined ? undefined : `${JSON.stringify(path)} ${fault}`;
}

/**
 * Checks a path that looks like a mistake: a server would silently begin in another, empty directory.
 * The only reader of paths.
 *
 * @returns a warning when a file or directory of exactly that name exists: then it is used
 * @throws {RangeError} when none exists
 */
export function checkPath(path: string): string | undefined {
  const fault = pathFault(path);
  if (fault === undefined) return undefined;
  if (existsSync(path)) return `${fault}. The path exists, so it is used as given`;
  throw new RangeError(fault);
}

const LISTEN_STATES: Readonly<Record<string, string>> = {
  EADDRINUSE: "the address is already in use",
  EADDRNOTAVAIL: "the address does not belong to this machine",
  EACCES: "permission denied for that port",
  ENOTFOUND: "the host name was not found",
};

/** The port could not be opened. Nothing was changed. */
export class ListenError extends Error {
  override readonly name = "ListenError";
  /** The name of the setting that has the address. */
  readonly setting: string;

  constructor(setting: string, address: HostPort, cause: unknown) {
    const code = platformCode(cause) ?? (cause instanceof Error ? cause.message : "unknown error");
    super(`Cannot listen on ${printHostPort(address)}: ${LISTEN_STATES[code] ?? code}`, { cause });
    this.setting = setting;
  }
}

/** A part of the program that has no substitute cannot be loaded. This says nothing about any data. */
export class LoadError extends Error {
  override readonly name = "LoadError";

  constructor(part: string, advice: string, cause: unknown) {
    super(`Cannot load ${part}: ${messageOf(cause)}. ${advice}`, { cause });
  }
}
