import { type LimitName, overLimitMessage, StatusCode } from "@quorate/api";
import type { Holding } from "@quorate/api/messages";
import type { Refusal } from "./late-refusals.ts";

/** One limit of one user or role, as a member applies it. What is held against it is read from the state. */
export class Allowance {
  readonly #limit: LimitName;
  readonly #kind: "user" | "role";
  readonly #name: string;
  #max = Number.POSITIVE_INFINITY;
  #refusal: Refusal | null = null;
  #refusals = 0;
  #refusedMs: number | null = null;
  /** What the writes that this member has proposed, and not yet applied, will add. */
  pending = 0;

  constructor(limit: LimitName, kind: "user" | "role", name: string) {
    this.#limit = limit;
    this.#kind = kind;
    this.#name = name;
  }

  /** The limit; Infinity if there is none. */
  get max(): number {
    return this.#max;
  }

  setMax(max: number = Number.POSITIVE_INFINITY): void {
    if (max === this.#max) return;

    this.#max = max;
    this.#refusal = null;
    this.#refusedMs = null;
  }

  /** Counts a refusal, and returns its error. */
  refuse(nowMs: number): Refusal {
    this.#refusals++;
    this.#refusedMs = nowMs;
    this.#refusal ??= {
      code: StatusCode.ResourceExhausted,
      message: overLimitMessage({ limit: this.#limit, kind: this.#kind, name: this.#name, max: this.#max }),
    };
    return this.#refusal;
  }

  holding(used: number, nowMs: number): Holding {
    return {
      limit: this.#limit,
      kind: this.#kind,
      name: this.#name,
      used,
      max: Number.isFinite(this.#max) ? this.#max : -1,
      refusals: this.#refusals,
      refusedAgoMs: this.#refusedMs === null ? -1 : Math.round(nowMs - this.#refusedMs),
    };
  }
}
