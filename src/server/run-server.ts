import { onAbort } from "../base/abortable.ts";
import type { Logger } from "../base/environment.ts";
import { hasReason, platformCode } from "../base/errors.ts";
import { ProcessLogger } from "../observability/logger.ts";
import { IS_BUN } from "../platform/runtime.ts";
import { CAN_SEND_SIGNALS } from "../platform/signals.ts";
import { enforceQuotas } from "../platform/thread-pool.ts";
import { type LoadedSettings, publicAddresses } from "./load-settings.ts";
import { takeLogLevel } from "./log-level-request.ts";
import { Server } from "./server.ts";
import type { Settings } from "./settings.ts";

interface ServerFailure {
  readonly error: unknown;
}

/**
 * Runs a server in this process until it is told to stop, or fails.
 *
 * @param load reads the settings, at the start and on SIGHUP
 * @param stopping aborted when the server is to stop cleanly
 * @param isTerminal whether standard error is one
 * @param announce called once, when calls are taken
 * @returns undefined after a clean stop; a failure is logged already
 * @throws what {@link Server.open} throws, when it could not start
 */
export async function runServer(
  load: () => Promise<LoadedSettings>,
  stopping: AbortSignal,
  isTerminal: boolean,
  announce: (server: Pick<Server, "address" | "consoleUrl">, logger: ProcessLogger) => void,
): Promise<ServerFailure | undefined> {
  enforceQuotas();
  const { settings, warnings } = await load();
  const { "log-format": format, "log-level": level } = settings;
  const isText = format === "pretty" || (format === "auto" && isTerminal);
  const logger = new ProcessLogger(level, isText ? "text" : "json");
  for (const warning of warnings) logger.warn(warning);
  const failed = Promise.withResolvers<ServerFailure>();
  const onFailure = (error: unknown) => failed.resolve({ error });
  const onUncaught = (error: unknown) => {
    if (isHarmless(error)) logger.warn("A connection closed with an error", {}, error);
    else onFailure(error);
  };
  process.on("uncaughtException", onUncaught);
  process.on("unhandledRejection", onUncaught);
  try {
    const server = await openUnlessStopped(settings, logger, stopping, onFailure);
    if (server === undefined) return undefined;
    warnOfUse(settings, server.isGuarded, logger);
    const onHangUp = () => void reload(server, load, logger);
    if (CAN_SEND_SIGNALS) process.on("SIGHUP", onHangUp);
    try {
      // After the handler is set, because whoever reads the announcement may send the signal at once.
      announce(server, logger);
      return await serve(server, stopping, failed.promise, logger);
    } finally {
      process.off("SIGHUP", onHangUp);
    }
  } finally {
    await logger.flush();
    process.off("uncaughtException", onUncaught);
    process.off("unhandledRejection", onUncaught);
  }
}

/** @returns undefined when it was told to stop before it was open: it may have waited for other servers */
async function openUnlessStopped(
  settings: Settings,
  logger: Logger,
  stopping: AbortSignal,
  onFailure: (error: unknown) => void,
): Promise<Server | undefined> {
  try {
    return await Server.open(settings, logger, stopping, onFailure);
  } catch (error) {
    if (!stopping.aborted || !hasReason(error, "DRAINING")) throw error;
    logger.info("The server was stopped before it finished starting");
    return undefined;
  }
}

function warnOfUse(settings: Settings, isGuarded: boolean, logger: Logger): void {
  for (const address of isGuarded ? [] : publicAddresses(settings)) {
    logger.warn(
      "Other machines can reach this server and have full access: create a token, or set --access closed",
      { address },
    );
  }
  if (process.platform === "darwin" && IS_BUN) {
    logger.warn(
      "On macOS, a power failure can lose acknowledged records: use this server for development only",
    );
  }
}

/** Waits until the server is to end, and ends it. A failure on the way down counts: the stop was not clean. */
async function serve(
  server: Server,
  stopping: AbortSignal,
  failed: Promise<ServerFailure>,
  logger: Logger,
): Promise<ServerFailure | undefined> {
  const told = new Promise<undefined>((resolve) => onAbort(stopping, () => resolve(undefined)));
  let failure = await Promise.race([failed, told]);
  if (failure !== undefined) {
    logger.error("The server is exiting after a fatal error", {}, failure.error);
    await server.abandon();
    return failure;
  }
  logger.info("The server is stopping");
  try {
    failure = await Promise.race([failed, server.stop().then(() => undefined)]);
  } catch (error) {
    failure = { error };
  }
  if (failure === undefined) logger.info("The server has stopped");
  else logger.error("The server could not stop cleanly", {}, failure.error);
  return failure;
}

async function reload(
  server: Server,
  load: () => Promise<LoadedSettings>,
  logger: ProcessLogger,
): Promise<void> {
  try {
    const { settings } = await load();
    const logLevel = (await takeLogLevel(settings["data-dir"])) ?? settings["log-level"];
    // Before the files, which may be unusable: the request for the level has been consumed.
    logger.setLevel(logLevel);
    await server.reloadFiles();
    logger.info("Reloaded the TLS and access control files and the log level", { logLevel });
  } catch (error) {
    logger.error(
      "The reload was incomplete: anything that could not be loaded keeps its previous value",
      {},
      error,
    );
  }
}

/**
 * Errors after which the server may go on. A connection, or a question to a name server, has failed and had no
 * listener for errors; or the process or the machine can open no more files, and one operation has failed.
 */
const HARMLESS =
  /^(ECONN\w+|EPIPE|ETIMEDOUT|EHOST\w+|ENET\w+|ENOTCONN|EAI_\w+|ENOTFOUND|ERR_(HTTP2|STREAM|SSL|TLS)_\w+|EMFILE|ENFILE)$/;

/** Any other uncaught error is a defect, after which wrong data would be worse than no service. */
export function isHarmless(error: unknown): boolean {
  return HARMLESS.test(platformCode(error) ?? "");
}
