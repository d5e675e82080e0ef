/** Keeps an operation that is retried from logging the same error at every attempt. */
import { throwIfBroken } from "./assert.ts";
import type { Log } from "./io-interfaces.ts";

/** Takes the error of a failed attempt, or null after a success. */
export type Warning = (error: unknown) => void;

/** Returns a function that logs an error unless the last attempt had the same. It rethrows a failed assertion. */
export function warningOnce(log: Log, message: string): Warning {
  let last: string | undefined;
  return (error) => {
    throwIfBroken(error);
    const problem = (error as Error | null)?.message;
    if (error !== null && problem !== last) log.warn(message, { error });
    last = problem;
  };
}
