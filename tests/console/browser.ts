/**
 * A page in Debian's Chromium, driven over the DevTools protocol, for tests of the console:
 *
 *   test("a page shows …", { skip: without("chromium") }, () =>
 *     withPage(async (page) => {
 *       await page.open(`http://${member.endpoint}/ui/`);
 *       await page.click("Keys");
 *       await page.untilText("No keys yet");
 *     }));
 *
 * Whatever the page waits for is asked for again and again, up to {@link WAIT_TIMEOUT_MS}. A test fails if the page throws, writes an
 * error to the browser's console, or violates its content security policy.
 */
import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { sleep, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { type ProgramName, pathOf, without } from "../harness/programs.ts";
import { FIND, type Role } from "./element-locators.ts";
import "./own-network.ts";

const FLAGS = [
  "--headless=new",
  "--no-sandbox",
  "--disable-gpu",
  "--remote-debugging-port=0",
  "--no-first-run",
] as const;
/** Members serve the console from dist/, also those that run the sources. */
const BUILD: readonly string[] = [join(import.meta.dirname, "../../build/build.js"), "--to-run"];
const MODIFIERS: Readonly<Record<string, number>> = { Alt: 1, Control: 2, Meta: 4, Shift: 8 };
/** The Windows virtual key codes of non-letter keys, which Chromium requires. */
const KEYS: Readonly<Record<string, number>> = {
  Backspace: 8,
  Tab: 9,
  Enter: 13,
  Escape: 27,
  " ": 32,
  PageUp: 33,
  PageDown: 34,
  End: 35,
  Home: 36,
  ArrowLeft: 37,
  ArrowUp: 38,
  ArrowRight: 39,
  ArrowDown: 40,
  Delete: 46,
};

export interface PageOptions {
  /** Default 1280. Below 600 the browser behaves like a phone's. */
  readonly width?: number;
  /** Default 860. */
  readonly height?: number;
  /** Default false. */
  readonly isDark?: boolean;
  /** A host name that resolves to this machine, to simulate DNS rebinding. Default: none. */
  readonly hostName?: string;
}

/**
 * Runs `use` with a blank, isolated page, and fails if the page reports errors. Pages share only the browser process,
 * which takes seconds to start.
 */
export async function withPage(use: (page: Page) => Promise<void>, options: PageOptions = {}): Promise<void> {
  const page = await Page.start(options);
  try {
    await use(page);
    assert.deepEqual(page.errors, [], "the page has complained");
  } finally {
    await page.close();
  }
}

interface Answer {
  readonly id?: number;
  readonly result?: unknown;
  readonly error?: { readonly message: string };
  readonly method?: string;
  readonly params?: unknown;
}

/** A browser that is reused until this process exits, so that opening a page takes milliseconds. */
class Browser {
  /** The running browsers, keyed by the `hostName` option (undefined for the default browser). */
  static readonly #running = new Map<string | undefined, Promise<Browser>>();
  /** The WebSocket URL of the DevTools protocol. */
  readonly url: string;

  private constructor(url: string) {
    this.url = url;
  }

  static running(hostName: string | undefined): Promise<Browser> {
    const running = Browser.#running.get(hostName) ?? Browser.#start(hostName);
    Browser.#running.set(hostName, running);
    return running;
  }

  static async #start(hostName: string | undefined): Promise<Browser> {
    await promisify(execFile)(process.execPath, BUILD);
    const directory = mkdtempSync(join(tmpdir(), "quorate-browser-"));
    const names = hostName === undefined ? [] : [`--host-resolver-rules=MAP ${hostName} 127.0.0.1`];
    const child = spawn(
      pathOf(programFor(hostName)),
      [...FLAGS, ...names, `--user-data-dir=${directory}`, "about:blank"],
      {
        stdio: ["ignore", "ignore", "pipe"],
      },
    );
    process.once("exit", () => {
      // Debian's command for the headless shell is a script, which the browser would outlive.
      for (const pid of [...childrenOf(child.pid!), child.pid!]) kill(pid);
      // The browser's own processes may still write for a moment.
      rmSync(directory, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 });
    });
    const url = await urlOf(child);
    // The browser must not keep this process alive.
    child.unref();
    (child.stderr as Socket).unref();
    return new Browser(url);
  }
}

/** Returns the child process IDs, or none on systems without /proc. */
function childrenOf(pid: number): number[] {
  try {
    return readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").split(" ").filter(Boolean).map(Number);
  } catch {
    return [];
  }
}

function kill(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // The process has already exited.
  }
}

/**
 * Prefers the headless shell, which uses less CPU time. It sends no Accept-Language header, though, which a member
 * needs to recognize a browser that uses an unknown host name.
 */
function programFor(hostName: string | undefined): ProgramName {
  return hostName === undefined && !without("chromium-headless-shell") ? "chromium-headless-shell" : "chromium";
}

interface Waiting {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: Error) => void;
}

export class Page {
  /** Errors in the browser's console, exceptions and violations of the content security policy. */
  readonly errors: string[] = [];
  readonly #socket: WebSocket;
  readonly #waiting = new Map<number, Waiting>();
  readonly #expected: RegExp[] = [];
  /** The DevTools session ID, once the page is attached. */
  #sessionId: string | undefined;
  #browserContextId: string | undefined;
  #lastId = 0;
  #loads = 0;

  private constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.onmessage = ({ data }) => this.#received(JSON.parse(data as string) as Answer);
    socket.onclose = () => {
      for (const { reject } of this.#waiting.values()) reject(new Error("the browser has ended"));
      this.#waiting.clear();
    };
  }

  static async start({ width = 1280, height = 860, isDark = false, hostName }: PageOptions): Promise<Page> {
    const page = new Page(await connect(await Browser.running(hostName)));
    try {
      // A browser context has its own storage, cookies and connections. It is disposed of when this connection closes.
      const { browserContextId } = await page.send<{ browserContextId: string }>("Target.createBrowserContext", {
        disposeOnDetach: true,
      });
      const { targetId } = await page.send<{ targetId: string }>("Target.createTarget", {
        url: "about:blank",
        browserContextId,
      });
      const { sessionId } = await page.send<{ sessionId: string }>("Target.attachToTarget", {
        targetId,
        flatten: true,
      });
      page.#sessionId = sessionId;
      page.#browserContextId = browserContextId;
      for (const domain of ["Page", "Runtime", "Log"]) await page.send(`${domain}.enable`);
      await page.send("Emulation.setDeviceMetricsOverride", {
        width,
        height,
        deviceScaleFactor: 1,
        mobile: width < 600,
      });
      const features = [{ name: "prefers-color-scheme", value: isDark ? "dark" : "light" }];
      await page.send("Emulation.setEmulatedMedia", { features });
      return page;
    } catch (error) {
      await page.close();
      throw error;
    }
  }

  /** Resolves when the page and its scripts have been loaded. */
  async open(url: string): Promise<void> {
    const before = this.#loads;
    const { errorText, loaderId } = await this.send<{ errorText?: string; loaderId?: string }>("Page.navigate", {
      url,
    });
    if (errorText !== undefined) throw new Error(`cannot open ${url}: ${errorText}`);
    // There is no loader ID if only the URL fragment changed.
    if (loaderId !== undefined) await this.until(`${url} is loaded`, async () => this.#loads > before);
  }

  /** Returns the page's visible text. */
  text(): Promise<string> {
    return this.run("document.body?.innerText ?? ''");
  }

  /** Waits until the text can be seen. Letter case and the kind of white space do not matter. */
  async untilText(wanted: string | RegExp): Promise<void> {
    await this.until(`the page shows ${wanted}`, async () => isIn(await this.text(), wanted));
  }

  async untilNoText(unwanted: string | RegExp): Promise<void> {
    await this.until(`the page no longer shows ${unwanted}`, async () => !isIn(await this.text(), unwanted));
  }

  /**
   * Clicks the element with this visible text or label, waiting until it is clickable. An exact match wins over a
   * partial one. Retries if the element moves away under the mouse, as happens while a page loads.
   */
  async click(name: string, role: Role = "any"): Promise<void> {
    for (let tries = 1; ; tries++) {
      const { x, y } = await this.#find(name, role);
      const at = { x, y, button: "left", clickCount: 1 };
      await this.send("Input.dispatchMouseEvent", { type: "mouseMoved", x, y });
      await this.send("Input.dispatchMouseEvent", { type: "mousePressed", ...at });
      await this.send("Input.dispatchMouseEvent", { type: "mouseReleased", ...at });
      // After a click that navigates, `isMissed` is undefined in the new page.
      if (tries === 3 || !(await this.run("globalThis.isMissed === true"))) return;
    }
  }

  /** Replaces the text of the field with this label, or types into the focused element if `label` is null. */
  async type(label: string | null, text: string): Promise<void> {
    if (label !== null) {
      await this.#find(label, "field");
      await this.run("(document.activeElement.select?.(), null)");
      if (text === "") await this.press("Delete");
    }
    await this.send("Input.insertText", { text });
    // Another element may have taken the focus just then.
    const isLost = label !== null && text !== "" && (await this.run("document.activeElement.value === ''"));
    if (isLost) await this.type(label, text);
  }

  /** Presses a key combination such as "Escape", "a" or "Control+Enter". */
  async press(combination: string): Promise<void> {
    const parts = combination === "+" ? ["+"] : combination.split("+");
    const key = parts.pop()!;
    const modifiers = parts.reduce((sum, name) => sum + MODIFIERS[name]!, 0);
    const text = key === "Enter" ? "\r" : key.length === 1 ? key : undefined;
    const code = KEYS[key] ?? key.toUpperCase().charCodeAt(0);
    const event = { key, modifiers, windowsVirtualKeyCode: code, code: key };
    const isText = text !== undefined && (modifiers & ~MODIFIERS.Shift!) === 0;
    await this.send("Input.dispatchKeyEvent", {
      type: isText ? "keyDown" : "rawKeyDown",
      ...event,
      ...(isText && { text }),
    });
    await this.send("Input.dispatchKeyEvent", { type: "keyUp", ...event });
  }

  /** The value of an expression in the page, as JSON carries it; a promise is waited for. */
  async run<Value>(expression: string): Promise<Value> {
    const { result, exceptionDetails } = await this.send<{
      result: { value: Value };
      exceptionDetails?: { text: string; exception?: { description?: string } };
    }>("Runtime.evaluate", { expression, returnByValue: true, awaitPromise: true, userGesture: true });
    if (exceptionDetails !== undefined)
      throw new Error(exceptionDetails.exception?.description ?? exceptionDetails.text);
    return result.value;
  }

  /** Polls until `isSo` returns true. */
  async until(claim: string, isSo: () => Promise<boolean>): Promise<void> {
    const deadline = Date.now() + WAIT_TIMEOUT_MS;
    while (!(await isSo())) {
      if (Date.now() > deadline) {
        const seen = await this.text().catch(() => "nothing");
        throw new Error(`waited in vain until ${claim}; complaints: ${this.errors.join("; ")}; it shows:\n${seen}`);
      }
      await sleep(25);
    }
  }

  /** True if the browser would ask before it reloads or closes the page. */
  asksBeforeLeaving(): Promise<boolean> {
    return this.run(`!dispatchEvent(new Event("beforeunload", { cancelable: true }))`);
  }

  /** Ignores page errors that match `pattern`, such as failed requests to a member that the test has killed. */
  expectError(pattern: RegExp): void {
    this.#expected.push(pattern);
  }

  /** Saves the page's downloads in `directory`. A file gets its name when it is complete. */
  async saveDownloadsIn(directory: string): Promise<void> {
    const behavior = { behavior: "allow", downloadPath: directory, browserContextId: this.#browserContextId };
    await this.send("Browser.setDownloadBehavior", behavior);
  }

  /** Writes what can be seen into a PNG file. */
  async screenshot(file: string): Promise<void> {
    const { data } = await this.send<{ data: string }>("Page.captureScreenshot", { format: "png" });
    writeFileSync(file, Buffer.from(data, "base64"));
  }

  /** A command of the DevTools protocol. */
  send<Result>(method: string, params: object = {}): Promise<Result> {
    const id = ++this.#lastId;
    return new Promise<Result>((resolve, reject) => {
      this.#waiting.set(id, { resolve: resolve as (result: unknown) => void, reject });
      this.#socket.send(JSON.stringify({ id, method, params, sessionId: this.#sessionId }));
    });
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#socket.addEventListener("close", resolve));
    this.#socket.close();
    await closed;
  }

  /** Scrolls the element into view, focuses it if it is a field, and returns its center. */
  async #find(name: string, role: Role): Promise<{ x: number; y: number }> {
    let found: { x: number; y: number } | null = null;
    await this.until(`there is "${name}" (${role})`, async () => {
      found = await this.run(`(${FIND})(${JSON.stringify(name)}, ${JSON.stringify(role)})`);
      return found !== null;
    });
    return found!;
  }

  #received({ id, result, error, method, params }: Answer): void {
    if (id !== undefined) {
      const waiting = this.#waiting.get(id);
      this.#waiting.delete(id);
      if (error === undefined) waiting?.resolve(result);
      else waiting?.reject(new Error(error.message));
    } else if (method === "Page.loadEventFired") this.#loads++;
    else {
      const complaint = errorOf(method, params);
      if (complaint !== null && !this.#expected.some((pattern) => pattern.test(complaint))) this.errors.push(complaint);
    }
  }
}

function errorOf(method: string | undefined, params: unknown): string | null {
  if (method === "Runtime.exceptionThrown") {
    const { text, exception } = (params as { exceptionDetails: { text: string; exception?: { description?: string } } })
      .exceptionDetails;
    return exception?.description ?? text;
  }
  if (method === "Runtime.consoleAPICalled") {
    const { type, args } = params as { type: string; args: { value?: unknown; description?: string }[] };
    return type === "error" || type === "assert" ? args.map((each) => each.description ?? each.value).join(" ") : null;
  }
  if (method !== "Log.entryAdded") return null;
  const { level, text, url, source } = (
    params as { entry: { level: string; text: string; url?: string; source: string } }
  ).entry;
  return level === "error" || source === "security" ? `${text} (${url ?? "no address"})` : null;
}

function isIn(text: string, wanted: string | RegExp): boolean {
  const plain = (each: string): string => each.replace(/\s+/g, " ").toLowerCase();
  return typeof wanted === "string" ? plain(text).includes(plain(wanted)) : wanted.test(text);
}

/** Resolves with the DevTools URL that the browser prints at startup. */
function urlOf(browser: ChildProcess): Promise<string> {
  return new Promise((resolve, reject) => {
    let said = "";
    browser.stderr!.setEncoding("utf8").on("data", (chunk: string) => {
      said = (said + chunk).slice(-10_000);
      const found = /ws:\/\/\S+/.exec(said);
      if (found !== null) resolve(found[0]);
    });
    browser.once("error", reject);
    browser.once("exit", () => reject(new Error(`the browser did not start; it wrote:\n${said}`)));
  });
}

async function connect({ url }: Browser): Promise<WebSocket> {
  const socket = new WebSocket(url);
  await new Promise((resolve, reject) => {
    socket.onopen = resolve;
    socket.onerror = () => reject(new Error("cannot connect to the browser"));
  });
  return socket;
}
