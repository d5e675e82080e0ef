/**
 * Decides which failed S3 requests are sent again. The SDK's own strategy gives up within 200 ms, and shares one retry
 * budget among all requests, which the parts of a large upload would exhaust.
 *
 * A member retries for a few seconds, because its schedule brings another attempt. A command also waits out an *outage*:
 * the server exists, but is overloaded or failing. Errors that a wrong setting explains never count as an outage.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, type Timers } from "@quorate/platform";
import { type SdkError, StalledError } from "./s3-errors.ts";

export interface RetryOptions {
  /** The maximum delay before the first retry. It doubles with each further retry. */
  readonly backoffMs: number;
  /** Replaces {@link RETRIES_MAX} while the server responds that requests are too frequent. */
  readonly throttledRetriesMax?: number;
  /** If set, requests wait out an outage. It is called once, with a clause that describes the first one. */
  readonly onOutage?: (symptom: string) => void;
  readonly timers: Timers;
  readonly signal?: AbortSignal | undefined;
}

export const RETRIES_MAX = 4;
/** The delays grow to between 2 and 4 s, so a request waits for at least two minutes, and usually for three. */
const OUTAGE_RETRIES_MAX = 64;
/** An outage that ends within this many retries, which take less than a second, is not worth a message. */
const SILENT_RETRIES_MAX = 2;
const LOST_CONNECTION_CODES = ["ECONNRESET", "EPIPE", "ETIMEDOUT", "EAI_AGAIN"];

/** The SDK's description of a failed attempt. */
interface Failure {
  readonly error?: unknown;
  readonly errorType: string;
}

/** The retries of one request so far. The SDK passes it back after each failure. */
class RetryToken {
  ordinaryCount = 0;
  outageCount = 0;

  getRetryCount(): number {
    return this.ordinaryCount + this.outageCount;
  }

  getRetryDelay(): number {
    return 0;
  }
}

/** Implements the SDK's RetryStrategyV2 for one client. */
export class RetryStrategy {
  readonly #options: RetryOptions;
  #hasSucceeded = false;
  #hasReportedOutage = false;

  constructor(options: RetryOptions) {
    this.#options = options;
  }

  async acquireInitialRetryToken(): Promise<RetryToken> {
    return new RetryToken();
  }

  /** Resolves when the request is to be sent again, and rejects if it has failed for good. */
  async refreshRetryTokenForRetry(token: RetryToken, failure: Failure): Promise<RetryToken> {
    const waitsOutOutages = this.#options.onOutage !== undefined;
    const symptom = waitsOutOutages ? this.#outageSymptomOf(failure) : null;
    if (symptom === null) {
      if (token.ordinaryCount >= this.#retriesMaxFor(failure)) throw failure.error;
      await backOff(this.#options, token.ordinaryCount);
      token.ordinaryCount++;
      return token;
    }

    if (token.outageCount >= OUTAGE_RETRIES_MAX) throw failure.error;
    if (token.outageCount >= SILENT_RETRIES_MAX) this.#reportOutage(symptom);
    await this.#wait(delayMsOf(this.#options, token.outageCount));
    token.outageCount++;
    return token;
  }

  recordSuccess(): void {
    this.#hasSucceeded = true;
  }

  #retriesMaxFor({ error, errorType }: Failure): number {
    if (error instanceof StalledError) return 1;
    if (errorType === "THROTTLING") return this.#options.throttledRetriesMax ?? RETRIES_MAX;
    return errorType === "TRANSIENT" ? RETRIES_MAX : 0;
  }

  /** Returns null if the failure is no sign of an outage. */
  #outageSymptomOf({ error, errorType }: Failure): string | null {
    const { code = "", $metadata } = error as SdkError;
    const status = $metadata?.httpStatusCode ?? 0;
    if (errorType === "THROTTLING") return `the server answers ${status}, and asks for fewer requests`;
    if (errorType === "TRANSIENT" && status >= 500) return `the server answers ${status}`;

    // Until a request has succeeded, a wrong endpoint is the likelier cause.
    const hasLostConnection = this.#hasSucceeded && LOST_CONNECTION_CODES.includes(code);
    return hasLostConnection ? `the connection fails with ${code}` : null;
  }

  #reportOutage(symptom: string): void {
    if (this.#hasReportedOutage) return;
    this.#hasReportedOutage = true;
    this.#options.onOutage?.(symptom);
  }

  /** Resolves early if the client is aborted, whose next attempt then fails without being sent. */
  async #wait(delayMs: number): Promise<void> {
    const { timers, signal } = this.#options;
    signal?.throwIfAborted();

    await new Promise<void>((resolve) => {
      const finish = (): void => {
        timer.cancel();
        signal?.removeEventListener("abort", finish);
        resolve();
      };
      const timer = timers.after(delayMs, finish);
      signal?.addEventListener("abort", finish);
    });
  }
}

/** Waits before a retry. `count` is the number of retries so far. Rejects if the client is aborted. */
export function backOff(options: RetryOptions, count: number): Promise<void> {
  return sleep(delayMsOf(options, count), undefined, { signal: options.signal });
}

/** The delay has jitter, so that requests that failed together are not retried together. */
function delayMsOf({ backoffMs }: RetryOptions, count: number): number {
  const backoff = new Backoff({ minMs: backoffMs, maxMs: backoffMs * 2 ** RETRIES_MAX });
  return backoff.delayMs(count + 1) * (0.5 + Math.random() / 2);
}
