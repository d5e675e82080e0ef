/**
 * The machine as clients use it: its clock and timers, random numbers, and sockets. Parts of Node that many programs never need are
 * loaded when they are first used, so that commands start fast.
 */
import { connect as connectTcp, type NetConnectOpts, Socket } from "node:net";
import { Duplex } from "node:stream";
import type { ClientPlatform } from "../cluster/client-platform.ts";
import type { Endpoint } from "../cluster/endpoints.ts";
import { REAL_TIMERS } from "./real-timers.ts";
import { TlsDialer, type TlsOptions, type TlsSource } from "./tls.ts";

export { TlsDialer, type TlsOptions, type TlsSource } from "./tls.ts";

/** Throws TypeError if `tls` cannot be used. `program` is the name that `quorate top` shows. */
export function nodePlatform(tls?: TlsSource, program: string = scriptNameOf(process.argv[1])): ClientPlatform {
  const secure = new TlsDialer(tls ?? {});
  // Mistakes are told at once, not as a member that cannot be reached.
  if (tls !== undefined) secure.read();
  return {
    program: program
      .slice(0, PROGRAM_LENGTH_MAX)
      .replace(/[^ -~]/g, "?")
      .trim(),
    // The program's own time of day, even if a test has set it: deadlines that the program computes are in that.
    clock: { monotonicMs, wallMs: () => Date.now() },
    timers: {
      after(delayMs, fire) {
        const handle = REAL_TIMERS.setTimeout(fire, Math.min(delayMs, LONGEST_DELAY_MS));
        return { cancel: () => REAL_TIMERS.clearTimeout(handle) };
      },
      nextTurn(run) {
        REAL_TIMERS.setImmediate(run);
      },
    },
    random: { below: (bound) => process.getBuiltinModule("node:crypto").randomInt(bound) },
    dial(endpoint) {
      try {
        return dial(endpoint, secure);
      } catch (error) {
        // A file with a certificate has become unreadable.
        return new Duplex().destroy(error as Error);
      }
    },
  };
}

const PROGRAM_LENGTH_MAX = 80;

/** The script's file, and where that says little, the folder of its project too: "billing/index.js". */
export function scriptNameOf(path: string | undefined): string {
  const [file = "", ...directories] = (path ?? "").split(/[/\\]/).reverse();
  if (file === "") return "node";
  if (!/^(index|main|app|server|cli)\.\w+$/.test(file)) return file;
  const project = directories.find((directory) => !/^(dist|build|out|src|lib|bin|)$/.test(directory));
  return project === undefined ? file : `${project}/${file}`;
}

/**
 * Not by `performance.now`, whose first call loads node:perf_hooks: a twentieth of what Node needs to start. Nor by `process.hrtime`,
 * which stands still in tests that have replaced it.
 */
function monotonicMs(): number {
  return process.uptime() * 1_000;
}

/** setTimeout takes no more. Nothing here waits for weeks. */
const LONGEST_DELAY_MS: number = 2_147_483_647;
/** How long each address of a name may take to answer before the next is tried. Node's 250 ms are too short for other continents. */
const ADDRESS_MS = 1_000;

function dial({ host, port, path, isSecure }: Endpoint, secure: TlsDialer): Duplex {
  const to: NetConnectOpts =
    path === null ? { host, port, noDelay: true, autoSelectFamilyAttemptTimeout: ADDRESS_MS } : { path };
  return isSecure ? secure.connect(to, host, ["h2"]) : connectTcp(to);
}

/** Counts what the process has to go on for. */
export interface EventLoopRefs {
  begin(): void;
  end(): void;
}

/**
 * A machine on which a program ends by itself when it has nothing left to do, though its client was not closed: sockets and timers
 * do not keep the process, only calls, watches and leases do.
 */
export function unrefPlatform(tls: TlsOptions): {
  readonly platform: ClientPlatform;
  readonly eventLoopRefs: EventLoopRefs;
} {
  const machine = nodePlatform(tls);
  const keepsProcess = REAL_TIMERS.setInterval(() => {}, LONGEST_DELAY_MS).unref();
  let count = 0;
  return {
    platform: {
      ...machine,
      timers: {
        ...machine.timers,
        after(delayMs, fire) {
          const handle = REAL_TIMERS.setTimeout(fire, Math.min(delayMs, LONGEST_DELAY_MS)).unref();
          return { cancel: () => REAL_TIMERS.clearTimeout(handle) };
        },
      },
      dial(endpoint) {
        const socket = machine.dial(endpoint);
        if (socket instanceof Socket) socket.unref();
        return socket;
      },
    },
    eventLoopRefs: {
      begin() {
        if (count++ === 0) keepsProcess.ref();
      },
      end() {
        if (--count === 0) keepsProcess.unref();
      },
    },
  };
}
