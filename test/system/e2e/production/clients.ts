import assert from "node:assert/strict";
import type { Machine } from "./machine.ts";

const ORDER_INTERVAL_MS = 50;
const IMPORT_RECORDS = 15_000;
const IMPORT_RECORD_BYTES = 10_000;

/** Prints the same pseudorandom records each time, as `NUMBER:VALUE`. */
const PRINT_RECORDS = `head --bytes ${(IMPORT_RECORDS * IMPORT_RECORD_BYTES * 3) / 4} /dev/zero |
  openssl enc -aes-128-ctr -nosalt -pbkdf2 -k seed | base64 --wrap ${IMPORT_RECORD_BYTES} | nl -w 1 -s :`;

/** The application of the production page, which appends small records to `orders`. */
export class Shop {
  readonly #workstation: Machine;
  readonly #orders = ["first order"];

  constructor(workstation: Machine) {
    this.#workstation = workstation;
  }

  /** Appends for as long as `work` runs. @throws unless every record is acknowledged */
  async during(work: () => Promise<void>): Promise<void> {
    const producer = this.#workstation.start("proglog produce orders --token-file shop.token");
    const stdin = producer.child.stdin ?? assert.fail();
    stdin.on("error", () => {}); // The producer's exit code reports the failure.
    const append = () => {
      const order = `order ${this.#orders.length}`;
      this.#orders.push(order);
      stdin.write(`${order}\n`);
    };
    const timer = setInterval(append, ORDER_INTERVAL_MS);
    const working = work().finally(() => {
      clearInterval(timer);
      append();
      stdin.end();
    });
    await Promise.all([producer, working]);
  }

  /** Appends one record. A refusal for lack of space appends nothing. */
  async probe(): Promise<void> {
    await this.#workstation.run("proglog produce orders -m probe --token-file shop.token");
    this.#orders.push("probe");
  }

  async verify(): Promise<void> {
    const printed = await this.#workstation.run("proglog consume orders --token-file shop.token");
    assert.deepEqual(printed.trimEnd().split("\n"), this.#orders);
  }
}

/** Loads random records with librdkafka's default settings. @throws if the client reports any error */
export async function importRecords(workstation: Machine, topic: string): Promise<void> {
  const printed = await workstation.run(`
    TOKEN=$(proglog token create importer --may produce --topic ${topic})
    ${PRINT_RECORDS} | kcat -P -b "$PROGLOG_SERVER" -t ${topic} -K : \\
      -X security.protocol=SASL_SSL -X ssl.ca.location=ca.pem \\
      -X sasl.mechanism=PLAIN -X sasl.username=importer -X "sasl.password=$TOKEN" 2>&1`);
  assert.equal(printed, "");
}

/** That producer is not idempotent, so a retry may have repeated a record. */
export async function verifyImport(workstation: Machine, topic: string): Promise<void> {
  await workstation.run(
    `proglog consume ${topic} --format '%k:%v\\n' | sort -n -S 512M | uniq | cmp - <(${PRINT_RECORDS})`,
  );
}
