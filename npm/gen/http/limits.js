// Generated from src/http/limits.ts by "npm run generate -- code". Do not edit.
import { KIB, MIB } from "../base/units.js";
/** Limits for each peer and for the port. Each has a setting, or is fixed for a good reason. */
export const HTTP_LIMITS = {
    /** Connections open at once; further ones are closed at once. */
    connectionsMax: 4096,
    /** Connections beyond those, for other servers only: clients must not keep a cluster's servers apart. */
    serverConnectionsMax: 64,
    /**
     * Calls open at once on one connection. Further ones are refused on HTTP/2, safe to
     * retry; on HTTP/1.1, where they must be pipelined, they close the connection.
     */
    streamsPerConnectionMax: 1000,
    /**
     * Bytes of a body that an HTTP/2 client may send before they are read. The protocol's default of 64 KiB makes large
     * requests several times slower, unless their reader widens the window.
     */
    streamWindowBytes: MIB,
    /** Bytes that the kernel receives for a connection before they are read. 0: the system's default. */
    receiveBufferBytes: 0,
    headerBytesMax: 16 * KIB,
    /** Time for TLS, for the first bytes, for each HTTP/1.1 header, for HTTP/2 SETTINGS. */
    headerTimeoutMs: 10_000,
    /** Longest silence inside the body of an HTTP/1.1 request. */
    bodyTimeoutMs: 60_000,
    /**
     * How long an HTTP/1.1 connection stays open between requests. A proxy must close it first, or it may send a request on
     * a connection that is closing. docs/operations/proxies.md advises 90 seconds.
     */
    keepAliveTimeoutMs: 120_000,
    /** After this idle time, an HTTP/1.1 connection is closed if a new one would otherwise exceed `connectionsMax`. */
    evictableAfterMs: 60_000,
    /** How often an HTTP/2 connection gets a PING. */
    pingIntervalMs: 60_000,
    /** How long it may take to answer. After half of this time it also gets SETTINGS, whose acknowledgement counts too. */
    pingTimeoutMs: 20_000,
    /** How often the time-outs above are checked. They may be late by this time. */
    scanIntervalMs: 1_000,
};
/** Time for a peer that waits for nothing to close its side, in milliseconds. */
export const IDLE_LINGER_MS = 200;
/** The same for a peer whose response may still be under way. */
export const ANSWERED_LINGER_MS = 2_000;
/** Limits for what HTTP/2 clients do beside their calls. Those that follow RFC 9113 stay far below them. */
export const HTTP2_LIMITS = {
    /** Fields of one header. Each costs memory beside its bytes. */
    headerFieldsMax: 256,
    /**
     * Bytes of a header as it is sent, in all its frames. A header over `headerBytesMax` only costs its call, but must
     * be decoded for the connection's table. Over this limit the connection ends.
     */
    headerBlockBytesMax: 64 * KIB,
    /** CONTINUATION frames of one header (CVE-2024-27316). */
    continuationsMax: 32,
    /**
     * Calls that the client cancels, or that are reset for a fault of the client (CVE-2023-44487, CVE-2025-8671). Busy
     * clients with short deadlines cancel thousands at once.
     */
    resets: { burst: 10_000, perSecond: 1_000 },
    /**
     * Frames without data: PING, SETTINGS, PRIORITY, WINDOW_UPDATE, empty DATA, CONTINUATION, unknown ones
     * (CVE-2019-9512, 9515, 9518). Calls and responses allow more of them.
     */
    controlFrames: { burst: 10_000, perSecond: 1_000 },
    /**
     * Bytes of bodies that have arrived and that no handler has read, of all calls of a connection. Over it no call of
     * the connection gets more, so it is many times the limit of one call.
     */
    unreadBodyBytesMax: 64 * MIB,
    /** Bytes of frames that answer the client's and wait for it to read (CVE-2019-9512, 9515, 9517). */
    unreadControlBytesMax: 256 * KIB,
    /** How long a connection may be open before its first call. Then it gets GOAWAY. */
    unusedTimeoutMs: 600_000,
    /** How long the rest of a response may wait for a client that opens no window for it. */
    responseTimeoutMs: 120_000,
    /** How long a connection may take none of the bytes that wait for it. */
    writeTimeoutMs: 300_000,
};
/** Limits for the connections of this server to another one. */
export const HTTP_CLIENT_LIMITS = {
    /** Calls at once on one connection: fewer than servers allow. */
    callsPerConnectionMax: 800,
    connectionsPerAddressMax: 16,
    /** Bytes of one response that may be in flight to us at first, and wait while it is paused. */
    windowBytes: 128 * KIB,
    /** To connect, for each endpoint of an address, and again until HTTP/2 has begun. */
    dialTimeoutMs: 2_000,
    /** Is added to that for the waits after which no other endpoint is tried. */
    lastDialExtraMs: 0,
    /** How often a connection with calls gets a PING. */
    pingIntervalMs: 500,
    /** How long it may take to answer. */
    pingTimeoutMs: 2_000,
    /** A proxy may ignore PING. It must acknowledge SETTINGS, so they are sent too, and any frame counts as an answer. */
    mayHaveProxy: false,
    /** A connection is closed after so long without a call. */
    idleMs: 60_000,
    /** A connection gets no new calls after so many aborted ones; see `resets` above. */
    cancelsPerConnectionMax: 5_000,
};
