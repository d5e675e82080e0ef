/**
 * Hashes and checks passwords with bcrypt, one after the other in a thread of their own (password-worker.ts), so
 * that the event loop goes on and the other cores stay free. The auth service uses it before it proposes
 * anything; applying an entry never does.
 *
 *   verify ─▶ remembered? ── yes ─▶ right, at once
 *               │ no
 *               ▼
 *             is the same being checked? ── yes ─▶ share its result
 *               │ no
 *               ▼
 *             queue of the user (bounded); users take turns ─▶ thread ─▶ right (remembered) or wrong (never remembered)
 *
 * A right password is remembered as a keyed digest of the user, the stored hash and the password. The key
 * is random and never leaves this process, so that memory does not reveal the password. After a change of
 * the password the digest differs.
 *
 * The thread takes 20 MB. It is started when it is first needed, and ended when it has been idle for a while, which
 * gives a part of the memory back.
 *
 * Passwords are never written to a log or an error.
 */

import { createHmac, randomBytes } from "node:crypto";
import * as nodeModule from "node:module";
import { dirname } from "node:path";
import { Worker } from "node:worker_threads";
import {
  BCRYPT_INPUT_BYTES,
  FairQueue,
  type PasswordCall,
  type PasswordCheck,
  type PasswordFailure,
  type PasswordHasher,
  truncatedForBcrypt,
} from "@quorate/member";
import { assert, type Log, type Random, type Timer, type Timers } from "@quorate/platform";
import { codeRangeLimit } from "../system/address-space.ts";
import { workerScript } from "../system/worker-scripts.ts";

interface PasswordsOptions {
  /** bcrypt's cost for new hashes, 4 to 31. */
  readonly cost: number;
  readonly timers: Pick<Timers, "after">;
  /** Draws the request that has to leave when a queue is full. */
  readonly random: Random;
  readonly log: Log;
  /** Replaces the thread in tests and the simulator. */
  readonly startThread?: StartPasswordThread;
}

/** Jobs that wait, of all users together; at bcrypt's usual cost they take four minutes. */
const WAITING_MAX = 4096;
/** Jobs of one user that wait; they take four seconds if no other user's are in between. */
const WAITING_PER_USER_MAX = 64;
/** Calls that wait for one job. */
const CALLS_PER_JOB_MAX = 16_384;
const CACHE_SIZE_MAX = 1024;
const IDLE_MS = 30_000;
/** The longest that one hash may take. Cost 20 takes one minute; higher costs would keep all others waiting for hours. */
const RUN_MS_MAX = 120_000;

/** The parts of a hash that no password gives. */
const UNMATCHABLE_HASH = { salt: ".".repeat(22), digest: ".".repeat(31) } as const;

const COST_MIN = 4;
const COST_MAX = 31;
const COST_DEFAULT = 10;

interface Waiting {
  readonly call: PasswordCall;
  readonly done: (answer: PasswordResponse | PasswordFailure) => void;
}

interface Job {
  readonly request: PasswordRequest;
  /** The user whose password is checked; null for a new hash. */
  readonly user: string | null;
  /** Identifies a check, so that its result can be shared and remembered; "" for a new hash. */
  readonly digest: string;
  readonly waiting: Waiting[];
}

/** Makes {@link Passwords} with the configured cost. As in etcd, a cost out of range means the default, with a warning. */
export function passwordsOf(
  config: { readonly bcryptCostConfigured: number },
  { timers, random, log }: Pick<PasswordsOptions, "timers" | "random" | "log">,
): Passwords {
  const given = config.bcryptCostConfigured;
  const isTaken = given >= COST_MIN && given <= COST_MAX;
  if (!isTaken) {
    log.warn("use default bcrypt cost instead of the invalid given cost", {
      "min-cost": COST_MIN,
      "max-cost": COST_MAX,
      "default-cost": COST_DEFAULT,
      "given-cost": given,
    });
  }
  return new Passwords({ cost: isTaken ? given : COST_DEFAULT, timers, random, log });
}

export class Passwords implements PasswordHasher {
  readonly #cost: number;
  readonly #timers: Pick<Timers, "after">;
  readonly #log: Log;
  readonly #startThread: StartPasswordThread;
  readonly #key: Buffer = randomBytes(32);
  /** The users by the digests of their right passwords, the least recently used first. */
  readonly #cache = new Map<string, string>();
  readonly #queue: FairQueue<Job>;
  #running: Job | null = null;
  /** Checks that wait or run, by digest. */
  readonly #checks = new Map<string, Job>();
  #thread: PasswordThread | null = null;
  /** Limits the time of the running job, or, when there is none, the time that the idle thread is kept. */
  #timer: Timer | null = null;
  #isStopped = false;

  constructor({ cost, timers, random, log, startThread = startPasswordThread }: PasswordsOptions) {
    this.#cost = cost;
    this.#timers = timers;
    this.#queue = new FairQueue({
      max: WAITING_MAX,
      maxPerOwner: WAITING_PER_USER_MAX,
      random,
      sourceOf: ({ waiting }) => waiting[0]!.call.connection,
    });
    this.#log = log;
    this.#startThread = startThread;
  }

  hash(password: string, call: PasswordCall, done: (result: Uint8Array | PasswordFailure) => void): void {
    if (Buffer.byteLength(password) > BCRYPT_INPUT_BYTES) {
      done("PasswordTooLong");
      return;
    }
    const job: Job = { request: { kind: "hash", password, cost: this.#cost }, user: null, digest: "", waiting: [] };
    job.waiting.push({
      call,
      done: (answer) => {
        if (typeof answer === "string") return done(answer);
        assert(answer.kind === "hashed", "a password that was to be hashed was hashed");
        done(Buffer.from(answer.hash, "latin1"));
      },
    });
    this.#enqueue(job);
  }

  verify(check: PasswordCheck, done: (outcome: "right" | "wrong" | PasswordFailure) => void): void {
    const hash = parseHash(check.hash) ?? { cost: this.#cost, ...UNMATCHABLE_HASH };
    const password = truncatedForBcrypt(check.password);
    const digest = this.#digestOf(check.user, check.hash, password);
    if (this.#cache.has(digest)) {
      this.#addToCache(digest, check.user);
      done("right");
      return;
    }
    const waiting: Waiting = {
      call: check.call,
      done: (answer) => {
        if (typeof answer === "string") return done(answer);
        assert(answer.kind === "verified", "a password that was to be checked was checked");
        done(answer.isRight ? "right" : "wrong");
      },
    };
    const same = this.#checks.get(digest);
    if (same === undefined) {
      this.#enqueue({
        request: { kind: "verify", password, hash },
        user: check.user,
        digest,
        waiting: [waiting],
      });
    } else if (same.waiting.length < CALLS_PER_JOB_MAX) same.waiting.push(waiting);
    else done("TooManyRequests");
  }

  dropUser(user: string): void {
    for (const [digest, each] of this.#cache) if (each === user) this.#cache.delete(digest);
  }

  /** Ends the thread. All waiting calls get `Stopped`. */
  stop(): void {
    this.#isStopped = true;
    this.#stopThread();
    const waiting = this.#queue.removeIf(() => true);
    const jobs = this.#running === null ? waiting : [this.#running, ...waiting];
    this.#running = null;
    for (const job of jobs) this.#finish(job, "Stopped");
  }

  #enqueue(job: Job): void {
    if (this.#isStopped) return notify(job, "Stopped");
    if (this.#queue.isFullFor(job.user)) this.#dropUnwanted();
    const displaced = this.#queue.add(job.user, job);
    if (displaced === job) return notify(job, "TooManyRequests");
    if (job.user !== null) this.#checks.set(job.digest, job);
    if (displaced !== null) this.#finish(displaced, "TooManyRequests");
    this.#runNext();
  }

  /** Makes room by dropping the jobs whose calls have all ended. */
  #dropUnwanted(): void {
    for (const job of this.#queue.removeIf((each) => !isWanted(each))) this.#finish(job, "Timeout");
  }

  #runNext(): void {
    while (this.#running === null) {
      const job = this.#queue.next();
      if (job === undefined) {
        this.#scheduleIdleStop();
        return;
      }
      if (!isWanted(job)) this.#finish(job, "Timeout");
      else this.#run(job);
    }
  }

  #run(job: Job): void {
    this.#running = job;
    this.#thread ??= this.#startThread({
      answered: (answer) => this.#answered(answer),
      lost: (error) => this.#lost(error),
    });
    this.#setTimer(RUN_MS_MAX, () => this.#lost(new Error(`bcrypt took longer than ${RUN_MS_MAX} ms`)));
    this.#thread.ask(job.request);
  }

  #answered(answer: PasswordResponse): void {
    const job = this.#running;
    assert(job !== null, "an answer about a password was asked for");
    this.#running = null;
    if (job.user !== null && answer.kind === "verified" && answer.isRight) this.#addToCache(job.digest, job.user);
    this.#finish(job, answer);
    this.#runNext();
  }

  #lost(error: Error): void {
    this.#log.error("lost the thread that hashes passwords", { error });
    this.#stopThread();
    const job = this.#running;
    this.#running = null;
    if (job !== null) this.#finish(job, "Timeout");
    this.#runNext();
  }

  #scheduleIdleStop(): void {
    if (this.#thread === null) this.#setTimer(null);
    else this.#setTimer(IDLE_MS, () => this.#stopThread());
  }

  #stopThread(): void {
    this.#setTimer(null);
    this.#thread?.end();
    this.#thread = null;
  }

  #setTimer(delayMs: null): void;
  #setTimer(delayMs: number, fire: () => void): void;
  #setTimer(delayMs: number | null, fire?: () => void): void {
    this.#timer?.cancel();
    this.#timer = delayMs === null ? null : this.#timers.after(delayMs, fire!);
  }

  #finish(job: Job, answer: PasswordResponse | PasswordFailure): void {
    if (job.user !== null) this.#checks.delete(job.digest);
    notify(job, answer);
  }

  #addToCache(digest: string, user: string): void {
    this.#cache.delete(digest);
    this.#cache.set(digest, user);
    if (this.#cache.size <= CACHE_SIZE_MAX) return;
    const [oldest] = this.#cache.keys();
    this.#cache.delete(oldest!);
  }

  #digestOf(user: string, hash: Uint8Array, password: string): string {
    const text = JSON.stringify([user, Buffer.from(hash).toString("latin1"), password]);
    return createHmac("sha256", this.#key).update(text).digest("base64");
  }
}

function notify(job: Job, answer: PasswordResponse | PasswordFailure): void {
  for (const { done } of job.waiting) done(answer);
}

function isWanted(job: Job): boolean {
  return job.waiting.some(({ call }) => call.isOpen);
}

/** The parts of a stored hash; null if it is no bcrypt hash. Like Go's library, this takes `$2b$`, `$2y$` … for `$2a$`. */
function parseHash(hash: Uint8Array): BcryptHash | null {
  const match = /^\$2[^$]?\$(\d\d)\$([./A-Za-z0-9]{22})([./A-Za-z0-9]{31})/.exec(Buffer.from(hash).toString("latin1"));
  if (match === null) return null;
  const [, cost, salt, digest] = match as unknown as [string, string, string, string];
  return Number(cost) >= COST_MIN && Number(cost) <= COST_MAX ? { cost: Number(cost), salt, digest } : null;
}

export type PasswordRequest =
  | { readonly kind: "hash"; readonly password: string; readonly cost: number }
  | { readonly kind: "verify"; readonly password: string; readonly hash: BcryptHash };

export type PasswordResponse =
  | { readonly kind: "hashed"; readonly hash: string }
  | { readonly kind: "verified"; readonly isRight: boolean };

/** The parts of a stored hash whose form has been checked. */
export interface BcryptHash {
  /** 4 to 31. */
  readonly cost: number;
  /** 22 characters. */
  readonly salt: string;
  /** 31 characters. */
  readonly digest: string;
}

interface PasswordThread {
  /** Sends a request. Call it only when the last one has been answered. */
  ask(request: PasswordRequest): void;
  /** Stops the thread, even in the middle of a request. Its owner is not called any more. */
  end(): void;
}

export interface PasswordThreadListener {
  answered(answer: PasswordResponse): void;
  /** The thread has ended by itself; there will be no more answers. */
  lost(error: Error): void;
}

export type StartPasswordThread = (owner: PasswordThreadListener) => PasswordThread;

/**
 * Starts the thread in which passwords are hashed (password-worker.ts) and talks to it: one request at a time, each
 * with one answer. Tests and the simulator replace it by their own.
 */
const startPasswordThread: StartPasswordThread = (owner) => {
  // Node 20 has no compile cache.
  const cache = nodeModule.getCompileCacheDir?.();
  const worker = new Worker(workerScript("password-worker", import.meta.url), {
    name: "quorate-passwords",
    // A thread does not inherit a compile cache that was enabled by a call.
    env: cache === undefined ? process.env : { NODE_COMPILE_CACHE: dirname(cache), ...process.env },
    resourceLimits: { maxYoungGenerationSizeMb: 2, ...codeRangeLimit() },
    // A thread would inherit Node's options, and ends at once if --input-type is among them.
    execArgv: [],
  });
  let isOver = false;
  const lost = (error: Error): void => {
    if (isOver) return;
    isOver = true;
    owner.lost(error);
  };
  worker.on("message", (answer: PasswordResponse) => {
    if (!isOver) owner.answered(answer);
  });
  worker.on("error", lost);
  worker.on("exit", (code) => lost(new Error(`the passwords' thread ended with code ${code}`)));
  // A process that ends does not wait for a hash.
  worker.unref();
  return {
    ask: (request) => worker.postMessage(request),
    end: () => {
      isOver = true;
      void worker.terminate();
    },
  };
};
