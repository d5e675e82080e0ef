/**
 * Checks a history with Porcupine (github.com/anishathalye/porcupine), a linearizability checker that shares no code
 * with the simulator's. The Go program in checker/ has the model.
 */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import type { Operation, WatchEvent } from "@quorate/sim";
import { goProgram } from "../harness/go-programs.ts";
import { without } from "../harness/programs.ts";
import { complete } from "./completion.ts";

/** "Unknown" means that the search timed out, which is not a pass. */
export type PorcupineVerdict =
  | { readonly result: "Ok" }
  | { readonly result: "Illegal" | "Unknown"; readonly key: string };

/** For the option `skip`: false if the checker can be compiled, else why not. */
export function withoutPorcupine(): string | false {
  return without("go 1.26");
}

/** `events` are the store's changes of the history's keys, all of which are absent at first. */
export function checkWithPorcupine(
  history: readonly Operation[],
  events: readonly WatchEvent[],
  timeoutPerKeyMs = 60_000,
): PorcupineVerdict {
  const program = goProgram("porcupine", join(import.meta.dirname, "checker"));
  const input = JSON.stringify(complete(history, events));
  return JSON.parse(
    execFileSync(program, [`-timeout=${timeoutPerKeyMs}ms`], { input, encoding: "utf8", stdio: "pipe" }),
  );
}
