/**
 * Sends requests to the worker's bundle without the page, so that simulated time does not depend on the machine's speed.
 * The bundle runs in the tab's own thread, whose heap the test can measure.
 */
import { type Page, withPage } from "../../../tests/console/browser.ts";
import type { Frame, Request, Topology } from "../protocol.ts";

export function withWorker(
  url: string,
  topology: Topology,
  use: (worker: WorkerDriver) => Promise<void>,
): Promise<void> {
  return withPage(async (page) => {
    await page.open(`${url}THIRD-PARTY-NOTICES.txt`);
    // Not every browser has this function.
    await page.run("delete Error.captureStackTrace");
    await page.run(`import("${url}worker.js").then(() => null)`);
    const worker = new WorkerDriver(page);
    await worker.send({ kind: "start", topology });
    await use(worker);
  });
}

export class WorkerDriver {
  readonly #page: Page;

  constructor(page: Page) {
    this.#page = page;
  }

  /** Resolves with the last frame, and in it the output of all requests. */
  send(...requests: readonly Request[]): Promise<Frame> {
    return this.#page.run(`(async () => {
      let frame;
      const output = [];
      for (const data of ${JSON.stringify(requests)}) {
        frame = await new Promise((postMessage, reportError) => {
          Object.assign(globalThis, { postMessage, reportError });
          dispatchEvent(new MessageEvent("message", { data }));
        });
        output.push(...frame.output);
      }
      return { ...frame, output };
    })()`);
  }

  /** Sends the requests or lines, and then lets time pass. */
  after(byMs: number, ...inputs: readonly (Request | string)[]): Promise<Frame> {
    const requests = inputs.map((each): Request => (typeof each === "string" ? { kind: "line", text: each } : each));
    return this.send(...requests, { kind: "advance", byMs });
  }

  /** Resolves with what the commands print within a second of these inputs. */
  async enter(...inputs: readonly (Request | string)[]): Promise<string> {
    const { output } = await this.after(1000, ...inputs);
    return output.flatMap(({ kind, text }) => (kind === "stdout" || kind === "stderr" ? text : [])).join("");
  }

  /** The live heap, with its array buffers. */
  async heapBytes(): Promise<number> {
    await this.#page.send("HeapProfiler.collectGarbage");
    const usage = await this.#page.send<{ usedSize: number; backingStorageSize?: number }>("Runtime.getHeapUsage");
    return usage.usedSize + (usage.backingStorageSize ?? 0);
  }
}
