// How a command reports that it has failed. `cli/errors.ts` turns these errors into messages and exit codes.

/** The command line is wrong. Exit code 2. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** A failure that its message explains in full. Exit code 1 unless given. */
export class CommandError extends Error {
  override readonly name = "CommandError";
  readonly exitCode: number;

  constructor(message: string, options: { exitCode?: number; cause?: unknown } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.exitCode = options.exitCode ?? 1;
  }
}

/** The exit codes. Scripts depend on them. */
export const EXIT = {
  fine: 0,
  failed: 1,
  usage: 2,
  notFound: 3,
  refused: 4,
  unavailable: 5,
  notAllowed: 6,
  bug: 70,
  interrupted: 130,
} as const;
