/**
 * Measures how long closing a connection with very many open streams blocks the event loop. A client opens the streams
 * and its socket breaks. Reports the longest event-loop turn and the time until every call is cancelled:
 *
 *   node packages/rpc/bench/connection-teardown.ts [streams]          (default 100000)
 */

import { literalBlock } from "../src/hpack/encoder.ts";
import { clientPreface, FrameFlag, FrameType } from "../src/http2/frames.ts";
import { type Method, RpcServer } from "../src/index.ts";
import { FakeSocket } from "../src/testing/client-server-pair.ts";
import { frame, requestFields, settings } from "../src/testing/raw-client.ts";
import { realClock, realTimers } from "./real-time.ts";

const streams = Number(process.argv[2] ?? 100_000);
let open = 0;
let cancelled = 0;
const owner = {
  cancelled(): void {
    cancelled++;
  },
};
const waiting: Method = {
  kind: "stream",
  open(call) {
    open++;
    call.owner = owner;
    return { message() {}, halfClosed() {} };
  },
};
const server = new RpcServer({
  methods: new Map([["/bench.Ending/Wait", waiting]]),
  clock: realClock,
  timers: realTimers,
  limits: { maxConcurrentStreams: 2 ** 32 - 1 },
});
const socket = new FakeSocket();
server.accept(socket.asDuplex());
socket.emit("data", Buffer.concat([clientPreface, settings()]));
const block = literalBlock(requestFields("/bench.Ending/Wait"));
const head = frame(FrameType.Headers, FrameFlag.EndHeaders, 1, block);
const beganMs = performance.now();
for (let i = 0; i < streams; i++) {
  head.writeUInt32BE(1 + 2 * i, 5);
  socket.emit("data", head);
}
const memory = process.memoryUsage();
const MEGABYTES = (memory.heapUsed + memory.external) / 2 ** 20;
console.log(
  `${open} streams opened in ${(performance.now() - beganMs).toFixed(0)} ms, ${MEGABYTES.toFixed(0)} MiB in use`,
);

// Uses this thread's CPU time, so that other load on the machine is not counted.
const usedMs = (): number => process.threadCpuUsage().user / 1000 + process.threadCpuUsage().system / 1000;
let longestMs = 0;
const endMs = performance.now();
let turnMs = usedMs();
const turn = (): void => {
  const nowMs = usedMs();
  longestMs = Math.max(longestMs, nowMs - turnMs);
  turnMs = nowMs;
  if (cancelled < open) setImmediate(turn);
  else {
    const tookMs = (performance.now() - endMs).toFixed(0);
    console.log(`${cancelled} calls ended in ${tookMs} ms, the loop was held for ${longestMs.toFixed(1)} ms at most`);
  }
};
socket.destroy();
turn();
