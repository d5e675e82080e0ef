/**
 * Hashes and verifies passwords with bcrypt, one at a time in a worker thread (password-worker.ts), so that the event
 * loop and the other cores stay free. The auth service calls it before proposing; applying an entry never does.
 *
 *   verify ─▶ cached? ── yes ─▶ correct, immediately
 *               │ no
 *               ▼
 *             same check in progress? ── yes ─▶ share its result
 *               │ no
 *               ▼
 *             per-user queue (bounded, round-robin) ─▶ thread ─▶ correct (cached) or wrong (never cached)
 *
 * A correct password is cached as an HMAC of the user, the stored hash and the password. The HMAC key is random and
 * never leaves this process, so that the cache does not reveal the password. Changing the password changes the digest.
 *
 * The thread uses 20 MB. It starts on first use and stops after being idle for a while, which frees part of that
 * memory.
 *
 * Passwords never appear in log output or errors.
 */

import { createHmac, randomBytes } from "node:crypto";
import type { Worker } from "node:worker_threads";
import { BoundedCache } from "@quorate/host/system/bounded-cache";
import { workerScript } from "@quorate/host/system/worker-scripts";
import { startHelperThread } from "@quorate/host/system/worker-threads";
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

interface PasswordsOptions {
  /** bcrypt's cost for new hashes, 4 to 31. */
  readonly cost: number;
  readonly timers: Pick<Timers, "after">;
  /** Chooses the request to evict when a queue is full. */
  readonly random: Random;
  readonly log: Log;
  /** Starts the bcrypt worker thread. Tests and the simulator pass a substitute. */
  readonly startThread?: StartPasswordThread;
}

/**
 * The limit on queued bcrypt jobs of all users together. At bcrypt's default cost, a full queue takes four minutes to
 * process.
 */
const WAITING_MAX = 4096;
/** The limit on queued bcrypt jobs per user. That many jobs take four seconds if no other user has jobs. */
const WAITING_PER_USER_MAX = 64;
/** The limit on client calls that share the result of one bcrypt job. */
const CALLS_PER_JOB_MAX = 16_384;
const CACHE_SIZE_MAX = 1024;
const IDLE_MS = 30_000;
/**
 * The timeout for computing one bcrypt hash. At bcrypt cost 20 a hash takes one minute, and higher costs would block
 * all other logins for hours.
 */
const RUN_MS_MAX = 120_000;

/** The salt and digest of a hash that matches no password. */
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
  /** The user whose password is verified, or null when hashing a new password. */
  readonly user: string | null;
  /**
   * The HMAC of the user, stored hash and password, under which a verification's result is shared and cached. "" when
   * hashing a new password.
   */
  readonly digest: string;
  readonly waiting: Waiting[];
}

/**
 * Creates {@link Passwords} with the configured cost. As in etcd, a cost out of range selects the default, with a
 * warning.
 */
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
  /** An LRU cache that maps the digests of correct passwords to their users, least recently used first. */
  readonly #cache = new BoundedCache<string>(CACHE_SIZE_MAX);
  readonly #queue: FairQueue<Job>;
  #running: Job | null = null;
  /** The queued and running verifications, by digest. */
  readonly #checks = new Map<string, Job>();
  #thread: PasswordThread | null = null;
  /** The timeout of the running job or, if there is none, the idle timeout of the thread. */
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
      this.#cache.add(digest, check.user);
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

  /** Stops the thread and fails all waiting calls with `Stopped`. */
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

  /** Frees queue space by dropping the bcrypt jobs whose client calls have all been closed. */
  #dropUnwanted(): void {
    for (const job of this.#queue.removeIf((each) => !isWanted(each))) this.#finish(job, "Timeout");
  }

  #runNext(): void {
    while (this.#running === null) {
      const job = this.#queue.next();
      if (job === undefined) {
        // Without a thread, no timer is pending.
        if (this.#thread !== null) this.#setTimer(IDLE_MS, () => this.#stopThread());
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
    if (job.user !== null && answer.kind === "verified" && answer.isRight) this.#cache.add(job.digest, job.user);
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

  #stopThread(): void {
    this.#timer?.cancel();
    this.#thread?.end();
    this.#thread = null;
  }

  #setTimer(delayMs: number, fire: () => void): void {
    this.#timer?.cancel();
    this.#timer = this.#timers.after(delayMs, fire);
  }

  #finish(job: Job, answer: PasswordResponse | PasswordFailure): void {
    if (job.user !== null) this.#checks.delete(job.digest);
    notify(job, answer);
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

/**
 * Parses a stored bcrypt hash, or returns null if it is not one. Like Go's library, it treats `$2b$`, `$2y$` … as
 * `$2a$`.
 */
function parseHash(hash: Uint8Array): BcryptHash | null {
  const [, cost, salt = "", digest = ""] =
    /^\$2[^$]?\$(\d\d)\$([./A-Za-z0-9]{22})([./A-Za-z0-9]{31})/.exec(Buffer.from(hash).toString("latin1")) ?? [];
  return Number(cost) >= COST_MIN && Number(cost) <= COST_MAX ? { cost: Number(cost), salt, digest } : null;
}

export type PasswordRequest =
  | { readonly kind: "hash"; readonly password: string; readonly cost: number }
  | { readonly kind: "verify"; readonly password: string; readonly hash: BcryptHash };

export type PasswordResponse =
  { readonly kind: "hashed"; readonly hash: string } | { readonly kind: "verified"; readonly isRight: boolean };

/** The parts of a well-formed bcrypt hash. */
export interface BcryptHash {
  /** The bcrypt cost, from 4 to 31. */
  readonly cost: number;
  /** The salt: 22 characters of bcrypt's base64. */
  readonly salt: string;
  /** The digest: 31 characters of bcrypt's base64. */
  readonly digest: string;
}

interface PasswordThread {
  /** Sends a request. Call it only after the previous request's response has arrived. */
  ask(request: PasswordRequest): void;
  /** Terminates the thread, even during a request. The listener is not called afterwards. */
  end(): void;
}

export interface PasswordThreadListener {
  answered(answer: PasswordResponse): void;
  /** Called when the thread has exited unexpectedly. No more responses will arrive. */
  lost(error: Error): void;
}

export type StartPasswordThread = (owner: PasswordThreadListener) => PasswordThread;

/**
 * Starts the bcrypt worker thread (password-worker.ts), which handles one request at a time. Tests and the simulator
 * substitute their own implementation.
 */
const startPasswordThread: StartPasswordThread = (owner) => {
  let worker: Worker;
  try {
    worker = startHelperThread("quorate-passwords", workerScript("password-worker", import.meta.url));
  } catch (error) {
    const pending = setImmediate(() => owner.lost(error as Error));
    return { ask: () => {}, end: () => clearImmediate(pending) };
  }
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
  worker.on("exit", (code) => lost(new Error(`the passwords' thread exited with code ${code}`)));
  // The thread must not keep the process alive.
  worker.unref();
  return {
    ask: (request) => worker.postMessage(request),
    end: () => {
      isOver = true;
      void worker.terminate();
    },
  };
};
