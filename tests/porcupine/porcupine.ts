/**
 * Checks a history with Porcupine (github.com/anishathalye/porcupine), a linearizability checker that shares no code
 * with the simulator's. The Go program in checker/ has the model.
 */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import type { Operation, WatchEvent } from "@quorate/sim";
import { goProgram, withoutGoProgram } from "../harness/go-programs.ts";
import { complete } from "./completion.ts";

/** "Unknown" means that the search timed out, which is not a pass. */
export type PorcupineVerdict =
  { readonly result: "Ok" } | { readonly result: "Illegal" | "Unknown"; readonly key: string };

const SOURCES = join(import.meta.dirname, "checker");
/** The result of {@link withoutPorcupine}, so that a failed download is not repeated for each history. */
let skip: string | false | undefined;

/** For the option `skip`: false if the checker can be compiled, else why not. */
export function withoutPorcupine(): string | false {
  skip ??= withoutGoProgram("porcupine", SOURCES);
  return skip;
}

/** `events` are the store's changes of the history's keys, all of which are absent at first. */
export function checkWithPorcupine(
  history: readonly Operation[],
  events: readonly WatchEvent[],
  timeoutPerKeyMs = 60_000,
): PorcupineVerdict {
  const program = goProgram("porcupine", SOURCES);
  const input = JSON.stringify(complete(history, events));
  return JSON.parse(
    execFileSync(program, [`-timeout=${timeoutPerKeyMs}ms`], { input, encoding: "utf8", stdio: "pipe" }),
  );
}
