import type { AddressInfo, Socket } from "node:net";
import net from "node:net";
import tls from "node:tls";
import { type Clock, SILENT_LOGGER } from "../../../src/base/environment.ts";
import { Arrivals } from "../../../src/http/arrivals.ts";
import { Http2Connections } from "../../../src/http/http2/connection.ts";
import { HTTP_LIMITS, type Http2Limits, type HttpLimits } from "../../../src/http/limits.ts";
import { ScanClock } from "../../../src/http/port.ts";
import type { PortContext, StreamHandler } from "../../../src/http/stream.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";

export interface PortOptions extends Pick<PortContext, "isFromServer"> {
  readonly http2Limits?: Partial<Http2Limits>;
  readonly clock?: Clock;
  readonly tls?: { readonly key: string; readonly cert: string };
  readonly limits?: Partial<HttpLimits>;
}

/** A port that speaks HTTP/2 and nothing else. */
export class Http2Port {
  readonly connections: Http2Connections;
  readonly #server: net.Server;
  readonly #sockets = new Set<Socket>();
  #scan: NodeJS.Timeout | undefined;

  private constructor(onStream: StreamHandler, options: PortOptions) {
    const { tls: material, limits } = options;
    const allLimits = { ...HTTP_LIMITS, ...limits };
    const clock = new ScanClock(options.clock ?? new SystemClock(), allLimits.scanIntervalMs);
    const arrivals = new Arrivals();
    const context = {
      ...options,
      onStream,
      arrivals,
      limits: allLimits,
      clock,
      logger: SILENT_LOGGER,
    };
    this.connections = new Http2Connections(context, options.http2Limits);
    const accept = (socket: Socket) => {
      this.#sockets.add(socket);
      socket.once("close", () => this.#sockets.delete(socket));
      socket.pause();
      arrivals.watch(socket);
      this.connections.accept(socket);
    };
    this.#server =
      material === undefined
        ? net.createServer({ noDelay: true }, accept)
        : tls.createServer({ ...material, ALPNProtocols: ["h2"], noDelay: true }, accept);
    this.#scan = setInterval(() => this.connections.scan(clock.scan()), allLimits.scanIntervalMs);
  }

  static async open(onStream: StreamHandler, options: PortOptions = {}): Promise<Http2Port> {
    const port = new Http2Port(onStream, options);
    await new Promise<void>((resolve) => port.#server.listen(0, "127.0.0.1", resolve));
    return port;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  get connectionCount(): number {
    return this.#sockets.size;
  }

  close(): void {
    clearInterval(this.#scan);
    this.#server.close();
    this.connections.destroy();
  }
}
