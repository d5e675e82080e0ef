/** Reads and prints how long a join token is valid, or a command waits. */
import { MONTHS_OR_MINUTES, mayMeanMonths, parseDurationMs } from "@quorate/platform";
import { UsageError } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import { durationOf } from "./time-arguments.ts";

const MINUTE_MS = 60_000;
const HOUR_MS: number = 60 * MINUTE_MS;
export const LONGEST_HOURS: number = 7 * 24;

/**
 * Parses the duration in the option `name`, such as a join token's lifetime, into milliseconds. Default: one hour.
 * Throws {@link UsageError}.
 */
export function lifetimeOf(values: FlagValues, name: string, longestHours: number = LONGEST_HOURS): number {
  const text = values.optional(name) ?? "1h";
  if (mayMeanMonths(text)) throw new UsageError(`--${name} is ${JSON.stringify(text)}: ${MONTHS_OR_MINUTES}`);
  const ms = parseDurationMs(text) ?? durationOf(text.trim().toLowerCase());
  if (ms !== null && ms >= 1000 && ms <= longestHours * HOUR_MS) return ms;
  throw new UsageError(`--${name} must be a duration from 1s to ${longestHours}h, not ${JSON.stringify(text)}`);
}

export function lifetimeText(ms: number): string {
  if (ms < 2 * MINUTE_MS) return `${Math.round(ms / 1000)} seconds`;
  const minutes = Math.round(ms / MINUTE_MS);
  if (minutes === 60) return "an hour";
  return minutes % 60 === 0 ? `${minutes / 60} hours` : `${minutes} minutes`;
}
