import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import type { TestContext } from "node:test";
import { eventually, succeeds } from "../../../support/eventually.ts";
import { freePort } from "../../../support/free-port.ts";

/** The key of an element's ID in the W3C protocol. */
const ELEMENT = "element-6066-11e4-a52e-4f735466cecf";
const WAIT_MS_MAX = 90_000;

export interface Driver {
  /** Starts a WebDriver server if `--port=N` is added. */
  readonly command: readonly string[];
  readonly capabilities: object;
  /** The browser writes its files only here. */
  readonly home: string;
}

/**
 * A browser that is controlled by W3C WebDriver. Playwright needs its own builds of Firefox and WebKit, so it cannot drive
 * the ones that users have. Elements are named by XPath.
 */
export class Session {
  /** The name and the version of the browser. */
  readonly browser: string;
  readonly #url: string;

  private constructor(url: string, browser: string) {
    this.#url = url;
    this.browser = browser;
  }

  /** The browser ends with the test. */
  static async start(t: TestContext, { capabilities, command, home }: Driver): Promise<Session> {
    const port = await freePort();
    const [program = "", ...args] = command;
    // In the locale C, WebKitGTK reports a language that its own `Intl` rejects.
    const env = {
      ...process.env,
      HOME: home,
      TMPDIR: home,
      LC_ALL: "en_US.UTF-8",
      LANGUAGE: "en_US",
    };
    const driver = spawn(program, [...args, `--port=${port}`], {
      env,
      detached: true,
      stdio: "ignore",
    });
    await once(driver, "spawn");
    t.after(() => killGroup(driver));
    const url = `http://127.0.0.1:${port}`;
    await eventually(
      `the driver ${command.join(" ")}`,
      succeeds(() => send("GET", `${url}/status`)),
    );
    const timeouts = { script: WAIT_MS_MAX, pageLoad: WAIT_MS_MAX };
    const alwaysMatch = { ...capabilities, acceptInsecureCerts: true, timeouts };
    const { sessionId, capabilities: found } = await send<{
      sessionId: string;
      capabilities: { browserName: string; browserVersion: string };
    }>("POST", `${url}/session`, { capabilities: { alwaysMatch } });
    const browser = `${found.browserName} ${found.browserVersion}`;
    return new Session(`${url}/session/${sessionId}`, browser);
  }

  async goto(url: string): Promise<void> {
    // Otherwise a URL with a fragment would not load the page again.
    await this.#post("url", { url: "about:blank" });
    await this.#post("url", { url });
    // WebKit's driver may return before the page's modules have run.
    await this.until("location.href + document.readyState", `${new URL(url).href}complete`);
  }

  async reload(): Promise<void> {
    await this.#post("refresh");
  }

  /** Does some work in a new tab, and then returns to this one. */
  async inNewTab(work: () => Promise<void>): Promise<void> {
    const first = await send<string>("GET", `${this.#url}/window`);
    const { handle } = await this.#post<{ handle: string }>("window/new", { type: "tab" });
    await this.#post("window", { handle });
    try {
      await work();
    } finally {
      await send("DELETE", `${this.#url}/window`);
      await this.#post("window", { handle: first });
    }
  }

  /** Returns the value of an expression in the page, or what it resolves to. */
  async evaluate<T>(expression: string): Promise<T> {
    const script = `const done = arguments[0];
      (async () => (${expression}))().then(
        (value) => done(JSON.stringify({ value })),
        (error) => done(JSON.stringify({ error: error + "\\n" + error?.stack })),
      );`;
    const { error, value } = JSON.parse(await this.#post("execute/async", { script, args: [] }));
    if (error !== undefined) throw new Error(`The page failed with ${error}`);
    return value;
  }

  /** Waits until an expression has this value. It may fail meanwhile, as it does during a navigation. */
  async until(expression: string, is: string | number): Promise<void> {
    await eventually(expression, () => this.evaluate(expression).catch(String), { is });
  }

  /** Waits for an element. @returns its path in the protocol */
  async find(xpath: string): Promise<string> {
    const request = { using: "xpath", value: xpath };
    const found = await eventually(xpath, () =>
      this.#post<Record<string, string>>("element", request).catch(async (error) => {
        const text = await this.evaluate("document.body.innerText.slice(0, 2000)").catch(String);
        return new Error(`${error.message}. The page shows: ${text}`);
      }),
    );
    return `element/${found[ELEMENT]}`;
  }

  /** Waits until an element can be clicked, and clicks it. */
  async click(xpath: string): Promise<void> {
    const click = async () => this.#post(`${await this.find(xpath)}/click`);
    await eventually(`a click on ${xpath}`, succeeds(click));
  }

  async fill(xpath: string, text: string): Promise<void> {
    const element = await this.find(xpath);
    await this.#post(`${element}/clear`);
    await this.#post(`${element}/value`, { text });
  }

  #post<T>(path: string, body: object = {}): Promise<T> {
    return send("POST", `${this.#url}/${path}`, body);
  }
}

export const button = (name: string) => `//button[normalize-space()="${name}"]`;
export const field = (name: string) => `//*[self::input or self::textarea][@name="${name}"]`;
export const withRole = (role: string, text: string) =>
  `//*[@role="${role}"][contains(., '${text}')]`;

async function send<T>(method: string, url: string, body?: object): Promise<T> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(url, { method, headers, body: body ? JSON.stringify(body) : null });
  const { value } = (await response.json()) as { value: T };
  if (!response.ok) throw new Error(`${method} ${url}: ${JSON.stringify(value)}`);
  return value;
}

/** Ends the driver with its browser and its display. */
async function killGroup(driver: ChildProcess): Promise<void> {
  if (driver.pid === undefined || driver.exitCode !== null || driver.signalCode !== null) return;
  const exited = once(driver, "exit");
  process.kill(-driver.pid, "SIGTERM");
  await exited;
}
