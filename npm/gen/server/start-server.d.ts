// Generated from src/server/start-server.ts by "npm run generate -- code". Do not edit.
/** Embeds a proglog server in a program, for tests and for applications that need only a single server. */
export interface ServerOptions {
    /** The data directory, which is created if it does not exist. Only one server can use it at a time. */
    readonly dataDir: string;
    /** The address to listen on, as `HOST:PORT`. Defaults to a free port on 127.0.0.1. */
    readonly listen?: string;
    /**
     * Other server settings, with strings as values: `{ "cors-origins": "http://localhost:5173" }`. See
     * docs/reference/settings.md for their names.
     */
    readonly settings?: Readonly<Record<string, string>>;
}
/** A server that runs in its own thread. It never exits the process and installs no signal handlers. */
export interface EmbeddedServer {
    /** The server's URL. Pass it to `connect`. */
    readonly address: string;
    /** The administrator's token, which permits everything. A client needs a token once any token or grant has been created. */
    readonly adminToken: string;
    /** Resolves with the error if the server stops because of a failure. Acknowledged records are not lost. */
    readonly failed: Promise<Error>;
    /**
     * Shuts the server down: it closes the calls in progress, writes all data to disk and releases the data directory.
     *
     * @throws {Error} if it could not write all data. Acknowledged records are not lost.
     */
    close(): Promise<void>;
}
/**
 * Starts a server and resolves when it accepts requests. The server takes its settings from `options` only, and ignores
 * configuration files and environment variables. It writes warnings and errors to standard error.
 *
 * @throws {Error} if a setting is invalid, the port is in use, or another server is using the data directory
 */
export declare function startServer(options: ServerOptions): Promise<EmbeddedServer>;
