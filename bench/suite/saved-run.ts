/** The rows of a full run, saved one by one so that an interrupted run can resume. Each benchmark has a file. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Row } from "../load/rows.ts";

/** What must be the same for all rows of a run, such as the commit, by a name for messages. */
export type Identity = Readonly<Record<string, string>>;

export interface Outcome {
  readonly rows: readonly Row[];
  /** False if the benchmark has failed or was interrupted, and so lacks rows. */
  readonly isComplete: boolean;
  /** The disk's median fdatasync latency just before the benchmark. */
  readonly fsyncMicros: number;
}

export class SavedRun {
  readonly #directory: string;

  /** Opens the run in `directory`, or begins one with this identity. */
  constructor(directory: string, identity: Identity) {
    this.#directory = directory;
    mkdirSync(directory, { recursive: true });
    if (this.#read("identity") === null) this.#write("identity", identity);
  }

  /** Returns why rows with this identity must not be added to the run, or null if they may. */
  conflictWith(identity: Identity): string | null {
    const saved = this.#read<Identity>("identity")!;
    const name = Object.keys(identity).find((each) => saved[each] !== identity[each]);
    return name === undefined ? null : `the saved run has the ${name} "${saved[name]}", not "${identity[name]}"`;
  }

  outcomeOf(benchmark: string): Outcome | null {
    return this.#read(benchmark);
  }

  save(benchmark: string, outcome: Outcome): void {
    this.#write(benchmark, outcome);
  }

  #read<T>(name: string): T | null {
    const path = this.#pathOf(name);
    return existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : null;
  }

  #write(name: string, value: unknown): void {
    const path = this.#pathOf(name);
    writeFileSync(`${path}.new`, JSON.stringify(value), { flush: true });
    renameSync(`${path}.new`, path);
  }

  #pathOf(name: string): string {
    return join(this.#directory, `${name.replace(":", "-")}.json`);
  }
}
