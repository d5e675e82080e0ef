/**
 * Preloaded into the members of the soak with --require. It listens on the Unix socket $SOAK_PROBE, and answers one
 * command on each connection, with JSON:
 *
 *   measure    collects all garbage, and reports the memory that is still in use
 *   skip MS    moves both clocks forward, and fires the long timers that are then due, as after a suspension
 *   leak N     makes each TLS connection from now on leak N bytes of native memory, to show that the soak notices
 *
 * It is plain JavaScript, because stripping types would add to the memory that it measures. It needs
 * --expose-gc, and glibc 2.33 or newer.
 */
const { createServer } = require("node:net");
const v8 = require("node:v8");
const threads = require("node:worker_threads");
const libc = require("./libc.cjs");

/** Shorter timers stay in real time. They are ticks, polls and the timeouts of requests in flight. */
const LONG_TIMER_MS = 60_000;
/** Compiled code, bytecode and their metadata come and go with V8's choices. */
const CODE_SPACES = /code|trusted/;

let skippedMs = 0;
/** Each pending long timer, with its callback and the monotonic time at which it is due. */
const longTimers = new Map();
let leakedBytes = 0;

const real = { wallMs: Date.now, monotonicMs: performance.now.bind(performance), setTimeout, clearTimeout };
Date.now = () => real.wallMs() + skippedMs;
performance.now = () => real.monotonicMs() + skippedMs;
globalThis.setTimeout = (callback, delayMs, ...args) => {
  if (!(delayMs >= LONG_TIMER_MS)) return real.setTimeout(callback, delayMs, ...args);
  const fire = () => {
    clearTimeout(timer);
    callback(...args);
  };
  const timer = real.setTimeout(fire, delayMs);
  longTimers.set(timer, { fire, dueMs: performance.now() + delayMs });
  return timer;
};
globalThis.clearTimeout = (timer) => {
  longTimers.delete(timer);
  real.clearTimeout(timer);
};

/** The IDs of the threads that run, and of those that have yet to collect their garbage. */
const [running, collecting] = [new Set(), new Set()];
const channel = new threads.BroadcastChannel("soak");
channel.onmessage = ({ data }) => collecting.delete(data);
channel.unref();
threads.Worker = class extends threads.Worker {
  constructor(script, options) {
    super(script, { ...options, execArgv: ["--require", require.resolve("./probe-thread.cjs")] });
    const { threadId } = this;
    running.add(threadId);
    this.once("exit", () => running.delete(threadId));
  }
};

async function collectInThreads() {
  for (const id of running) collecting.add(id);
  // A thread that is starting misses the first requests.
  for (let round = 0; [...collecting].some((id) => running.has(id)); round++) {
    if (round % 100 === 0) channel.postMessage("collect");
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  collecting.clear();
}

const COMMANDS = {
  async measure() {
    // Node frees the native half of an object in the turn after its collection, which can release more objects.
    globalThis.gc();
    await collectInThreads();
    await new Promise(setImmediate);
    globalThis.gc();
    const spaces = v8.getHeapSpaceStatistics().filter(({ space_name }) => !CODE_SPACES.test(space_name));
    libc.trim();
    return {
      RSS: process.memoryUsage.rss(),
      "native heap": libc.allocatedBytes(),
      "JavaScript heap": spaces.reduce((sum, { space_used_size }) => sum + space_used_size, 0),
    };
  },

  skip(ms) {
    skippedMs += ms;
    for (const [timer, { fire, dueMs }] of [...longTimers]) {
      if (dueMs <= performance.now() && longTimers.has(timer)) fire();
    }
  },

  leak(bytes) {
    leakedBytes = bytes;
  },
};

// A member calls this once for each TLS connection that it accepts.
const { prototype: secureSocket } = require("node:tls").TLSSocket;
const { disableRenegotiation } = secureSocket;
secureSocket.disableRenegotiation = function () {
  if (leakedBytes > 0) libc.allocate(leakedBytes);
  disableRenegotiation.call(this);
};

createServer((socket) => {
  socket.on("error", () => {});
  socket.once("data", async (line) => {
    const [name, argument] = String(line).split(" ");
    socket.end(JSON.stringify((await COMMANDS[name](Number(argument))) ?? null));
  });
})
  .listen(process.env.SOAK_PROBE)
  .unref();
