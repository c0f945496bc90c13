import type { DriverProcess } from "./driver-process.ts";
import type { Fields, NewRecord } from "./scenario.ts";

/** Runs a worker in a process of its own, which is killed and replaced whenever its handler gets the fatal value. */
export class Supervisor {
  crashCount = 0;
  readonly #template: DriverProcess;
  readonly #requests: readonly Fields[];
  readonly #fatalValue: string;
  #current: DriverProcess | undefined;

  /** @param requests each process performs them in order */
  constructor(template: DriverProcess, requests: readonly Fields[], fatalValue: string) {
    this.#template = template;
    this.#requests = requests;
    this.#fatalValue = fatalValue;
    void this.#start();
  }

  stop(): void {
    this.#current?.kill();
    this.#current = undefined;
  }

  async #start(): Promise<void> {
    const driver = this.#template.startAnother();
    this.#current = driver;
    for (const request of this.#requests) {
      await driver.send(request, (event) => {
        if (driver !== this.#current) return;
        if ((event["record"] as NewRecord).value !== this.#fatalValue)
          return void driver.send({ op: "reply", call: event["call"] });
        this.crashCount += 1;
        driver.kill();
        void this.#start();
      }).result;
    }
  }
}
