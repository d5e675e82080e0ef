/** A load generator that never retries, so that every request that the load balancer drops is counted. */
import { Agent, get } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

const CLIENTS = 20;
const PAUSE_MS = 80;

export class Clients implements AsyncDisposable {
  answered = 0;
  /** The error of each failed request. */
  readonly lost: string[] = [];
  readonly #url: string;
  readonly #running: readonly Promise<void>[];
  #isStopped = false;

  /** Half of the clients use keep-alive, as browsers do, and half connect for each request. */
  constructor(url: string) {
    this.#url = url;
    this.#running = Array.from({ length: CLIENTS }, (_, i) => this.#run(new Agent({ keepAlive: i % 2 === 0 })));
  }

  async #run(agent: Agent): Promise<void> {
    while (!this.#isStopped) {
      try {
        await request(this.#url, agent);
        this.answered++;
      } catch (error) {
        this.lost.push((error as Error).message);
      }
      await sleep(PAUSE_MS);
    }
    agent.destroy();
  }

  /** Stops the clients, and resolves when all requests have finished. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

function request(url: string, agent: Agent): Promise<void> {
  return new Promise((resolve, reject) => {
    const asked = get(url, { agent, timeout: 10_000 }, (response) => {
      response.resume();
      response.once("error", reject);
      response.once("end", () =>
        response.statusCode === 200 ? resolve() : reject(new Error(`status ${response.statusCode}`)),
      );
    });
    asked.once("timeout", () => asked.destroy(new Error("no answer in time")));
    asked.once("error", reject);
  });
}
