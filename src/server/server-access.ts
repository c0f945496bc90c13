import { AccessControl, type AccessRules } from "../access/access-control.ts";
import { type ClusterProofs, NO_PROOFS } from "../access/cluster-proofs.ts";
import { TicketSigner } from "../access/tickets.ts";
import { rethrowBug } from "../base/bugs.ts";
import type { Clock, Logger, Random } from "../base/environment.ts";
import { Serial } from "../base/serial.ts";
import { DAY_MS } from "../base/units.ts";
import type { ClusterView } from "../cluster/cluster-view.ts";
import type { Node } from "../cluster/node.ts";
import type { ClientTls } from "../http/client.ts";
import { ServerTrust } from "../rpc/peer/trust.ts";
import {
  type Administrator,
  markOfFiles,
  openAdministrator,
  readAccessRules,
  readClusterProofs,
  storeAdministrator,
} from "./access-files.ts";
import { LastUsable } from "./last-usable.ts";
import { guardOf } from "./load-settings.ts";
import type { Settings } from "./settings.ts";
import { readTlsFiles, type TlsFiles } from "./tls-files.ts";
import { warnOfTls } from "./tls-warnings.ts";

/** Between two checks whether files have changed. */
const LOOK_MS = 2_000;
/** Between two fetches of the keys that sign JWTs, because a provider may have withdrawn one. */
const KEYS_MS = 5 * 60_000;
/** Between two warnings about the dates of certificates. */
const WARN_MS = DAY_MS;
/** Between two checks whether the cluster knows the administrator's token. */
const CLUSTER_MS = 1_000;

/** Authentication and authorization of a server: its files, and the state of the cluster. */
export class ServerAccess {
  readonly control: AccessControl;
  readonly trust: ServerTrust;
  readonly #settings: Settings;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #logger: Logger;
  readonly #node: () => Node | undefined;
  readonly #timers = new Set<() => void>();
  readonly #files = new LastUsable();
  /** A read that began earlier must not finish later, and bring back what the files no longer say. */
  readonly #reads = new Serial();
  /** Set while the node waits for its level to be raised, and is not open yet. */
  #waitingCluster: ClusterView | undefined;
  /** Certificate, key and client CA of the port; undefined: it speaks plaintext. */
  tls: TlsFiles | undefined;
  #proofs: ClusterProofs = NO_PROOFS;
  #rules: AccessRules = {};
  #administrator: Administrator | undefined;
  #ticketSigner: TicketSigner | undefined;
  /** The file with the administrator's token could not be written. */
  #isUnstored = false;
  /** See {@link markOfFiles}, when the files were last read. */
  #mark = "";
  #isStopped = false;
  /** It was logged that the servers of the cluster do not authenticate each other. */
  #hasWarned = false;

  /** @param node undefined until it is open */
  constructor(
    settings: Settings,
    clock: Clock,
    random: Random,
    logger: Logger,
    node: () => Node | undefined,
  ) {
    this.#settings = settings;
    this.#clock = clock;
    this.#random = random;
    this.#logger = logger;
    this.#node = node;
    const isClosed = guardOf(settings) !== undefined;
    const cluster = () => node()?.cluster ?? this.#waitingCluster;
    this.control = new AccessControl({
      clock,
      cluster: () => cluster()?.access,
      administrator: () => this.#administrator?.hash,
      ticketSigner: () => this.#signer(),
      isClosed: () => isClosed || this.#administrator?.isGuarded === true,
      requiresCertificate:
        settings["tls-client-ca"] !== "" && settings["tls-client-auth"] === "require",
    });
    this.trust = new ServerTrust({
      proofs: () => this.#proofs,
      isGuarded: () => this.control.isGuarded,
      addresses: () => (cluster()?.members() ?? []).map(({ address }) => address),
    });
  }

  /** For connections to other servers, to which it shows its own certificate. */
  get clientTls(): ClientTls | undefined {
    if (this.tls === undefined) return undefined;
    const { cert, key, clientCa } = this.tls;
    const { authorities } = this.#proofs;
    const ca = authorities.length > 0 ? authorities.join("") : clientCa;
    return { cert, key, ...(ca === undefined ? {} : { ca }) };
  }

  /**
   * Reads all files for authentication and authorization.
   * @throws {SettingError} when some cannot be used: their last content stays in force
   */
  read(): Promise<void> {
    return this.#reads.run(async () => {
      const [settings, files] = [this.#settings, this.#files];
      this.#mark = await markOfFiles(settings);
      await files.readAll([
        async () => {
          this.tls = await readTlsFiles(settings, files.read);
          this.#warnOfCertificates();
        },
        async () => {
          this.#proofs = await readClusterProofs(settings, files.read);
        },
        async () => {
          const [clock, logger] = [this.#clock, this.#logger];
          this.#rules = await readAccessRules(settings, clock, logger, files.read);
          this.control.setRules(this.#rules);
        },
      ]);
    });
  }

  /** Fetches the keys for JWTs again. Until then, calls are verified with the last ones. */
  async renewKeys(): Promise<void> {
    await this.#rules.jwt?.renewKeys?.(() => {
      // With a new object, all JWTs are verified again, including those that are being verified now.
      const { jwt } = this.#rules;
      this.#rules = { ...this.#rules, jwt: jwt && { ...jwt } };
      this.control.setRules(this.#rules);
    });
  }

  /** Authenticates callers before the node is open. It announces nothing to the cluster. */
  async startEarly(address: string, cluster: ClusterView): Promise<void> {
    await this.#openAdministrator(address);
    this.#waitingCluster = cluster;
  }

  /**
   * To be called when the data directory is open: makes the administrator's token, and looks after the files from now on.
   * @param address where the server listens
   * @param reload reads the files again, and uses them
   */
  async start(address: string, reload: () => Promise<void>): Promise<void> {
    await this.#openAdministrator(address);
    this.#repeat(LOOK_MS, () => this.#look(reload));
    this.#repeat(KEYS_MS, () => this.renewKeys());
    this.#repeat(CLUSTER_MS, () => this.#announce(address));
    this.#repeat(WARN_MS, async () => this.#warnOfCertificates());
  }

  async #openAdministrator(address: string): Promise<void> {
    const dataDir = this.#settings["data-dir"];
    const [administrator, mustBeStored] = await openAdministrator(dataDir, address, this.#random);
    this.#administrator = administrator;
    if (mustBeStored) await this.#store(address, administrator);
  }

  /** Its key follows from the administrator's token, so rotating that token ends this server's tickets. */
  #signer(): TicketSigner | undefined {
    this.#ticketSigner ??= this.#administrator && new TicketSigner(this.#administrator.secret);
    return this.#ticketSigner;
  }

  #warnOfCertificates(): void {
    const warnings = warnOfTls(this.#settings, this.tls, this.#clock.wallUs() / 1_000);
    for (const warning of warnings) this.#logger.warn(warning);
  }

  #warnOfStrangers(): void {
    const { cluster } = this.#node() ?? {};
    if (this.#hasWarned || this.trust.isConfigured || (cluster?.members().length ?? 0) < 2) return;
    this.#hasWarned = true;
    this.#logger.warn(
      "The servers of this cluster do not authenticate each other, so any client that reaches a port can pose as a server. Set --cluster-secret-file on each server in turn, with --cluster-auth optional until all have it",
    );
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#timers) cancel();
  }

  /** Reads the files again when they have changed, so that renewed certificates need no signal. */
  async #look(reload: () => Promise<void>): Promise<void> {
    if ((await markOfFiles(this.#settings)) === this.#mark) return;
    try {
      await reload();
      this.#logger.info("Reloaded the TLS and access control files because they changed");
    } catch (error) {
      this.#logger.error(
        "Cannot load a changed file: its previous contents remain in effect",
        {},
        error,
      );
    }
  }

  /** Tells the cluster the hash of the administrator's token, so that all servers accept it. */
  async #announce(address: string): Promise<void> {
    this.#warnOfStrangers();
    const known = this.#administrator;
    const node = this.#node();
    if (known === undefined || node === undefined) return;
    const isGuarded = known.isGuarded || node.cluster.access.state.isGuarded;
    if (this.#isUnstored || isGuarded !== known.isGuarded) {
      await this.#store(address, { ...known, isGuarded });
    }
    await node.announceAdministrator(known.hash).catch((error: unknown) => {
      rethrowBug(error);
      this.#logger.debug("Cannot register the administrator's token with the cluster", {
        why: String(error),
      });
    });
    // The first ticket would do this too, but then it could not be created during an election.
    const { cluster } = node;
    const signer = this.control.isGuarded ? this.#signer() : undefined;
    if (signer === undefined) return;
    await cluster.announceTicketKey(signer.publicKey).catch((error: unknown) => {
      rethrowBug(error);
      this.#logger.debug("Cannot register the key for tickets with the cluster", {
        why: String(error),
      });
    });
  }

  /** Writes the administrator's token into the data directory. When the disk is full, it is tried again later. */
  async #store(address: string, administrator: Administrator): Promise<void> {
    try {
      await storeAdministrator(this.#settings["data-dir"], address, administrator);
      this.#administrator = administrator;
      this.#isUnstored = false;
    } catch (error) {
      if (!this.#isUnstored) {
        this.#logger.warn("Cannot write the admin-token file; the server will retry", {}, error);
      }
      this.#isUnstored = true;
    }
  }

  /** Runs `step` repeatedly, with a pause after each run. */
  #repeat(pauseMs: number, step: () => Promise<void>): void {
    if (this.#isStopped) return;
    const cancel = this.#clock.schedule(pauseMs, () => {
      this.#timers.delete(cancel);
      void step()
        .catch((error: unknown) =>
          this.#logger.error("A periodic access control check failed", {}, error),
        )
        .then(() => this.#repeat(pauseMs, step));
    });
    this.#timers.add(cancel);
  }
}
