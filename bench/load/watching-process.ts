/**
 * Watches many ranges from a separate process, counting the events' bytes and discarding them, so that reading events
 * does not delay the process that measures latency.
 *
 *     node bench/load/watching-process.ts PORT RANGES        started by {@link WatchingProcess}; reports when all watches exist
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { WatchRequest } from "@quorate/api/messages";
import { sleep } from "./closed-loop.ts";
import { LoadConnection } from "./connection.ts";
import { ALL_KEYS, PATHS } from "./requests.ts";

/** The number of connections. Each has one watch stream, and the ranges are spread over them. */
const CONNECTIONS = 10;
/** After this long without data, no more is expected. */
const QUIET_MS = 1000;

export class WatchingProcess {
  readonly #child: ChildProcess;

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  /**
   * Starts prev_kv watches on `ranges` different ranges. Each contains the first benchmark key, and the widest contains
   * all.
   */
  static async begin(port: number, ranges: number): Promise<WatchingProcess> {
    const child = fork(import.meta.filename, [String(port), String(ranges)]);
    await once(child, "message");
    return new WatchingProcess(child);
  }

  /** Waits until events have arrived and then stopped, and returns their total size in bytes. */
  async quiet(): Promise<number> {
    this.#child.send("quiet");
    const [bytes] = await once(this.#child, "message");
    return Number(bytes);
  }

  end(): void {
    this.#child.kill();
  }
}

/** Returns the end of range `i`. "bench/key0" sorts after all keys, and each longer string sorts slightly later. */
function endOf(i: number): Buffer {
  return Buffer.from(i === 0 ? "bench/key0" : `bench/key0${String(i).padStart(8, "0")}`);
}

if (process.argv[1] === import.meta.filename) {
  const [port, ranges] = process.argv.slice(2).map(Number) as [number, number];
  let receivedBytes = 0;
  const sink = {
    data: (_streamId: number, _buffer: Buffer, start: number, end: number): void => {
      receivedBytes += end - start;
    },
    ended: (): void => process.exit(1),
  };
  for (let connection = 0; connection < Math.min(CONNECTIONS, ranges); connection++) {
    const opened = await LoadConnection.open(port, sink);
    const requestOf = (i: number): Uint8Array => {
      const createRequest = { key: ALL_KEYS.key, rangeEnd: endOf(i), watchId: BigInt(i + 1), prevKv: true };
      return WatchRequest.encode({ createRequest });
    };
    const streamId = opened.call(PATHS.watch, requestOf(connection), false);
    for (let i = connection + CONNECTIONS; i < ranges; i += CONNECTIONS) opened.send(streamId, requestOf(i), false);
    opened.flush();
  }
  const quiet = async (): Promise<number> => {
    for (let before = 0; before === 0 || before < receivedBytes;) {
      before = receivedBytes;
      await sleep(QUIET_MS);
    }
    const bytes = receivedBytes;
    receivedBytes = 0;
    return bytes;
  };
  process.on("message", async () => process.send!(await quiet()));
  process.on("disconnect", () => process.exit());
  // All watches have been created once the responses stop.
  await quiet();
  process.send!("ready");
}
