/**
 * Says what a mutant is: a known fault, put back into the product by a few edits. Mutants are data. Only a temporary copy of the
 * packages is ever patched, so the product needs no switch that turns a fault on.
 */

/** The processor time within which the search has to find a mutant, unless the mutant says otherwise. */
export const USUAL_SECONDS = 60;
/** The processor time for a fault that shows only when several rare things meet. */
export const HARD_SECONDS = 600;

export interface Edit {
  /** The path below `packages/`, such as `raft/src/log.ts`. */
  readonly file: string;
  /** This text has to occur exactly once in the file, as the mutant's earlier edits have left it. */
  readonly find: string;
  /** This text takes its place, letter for letter. */
  readonly put: string;
}

export interface Mutant {
  /** A row of docs/internals/failure-catalog.md ("RA-01", and "RA-01b" for its second mutant), a report ("hashicorp/raft#695") or a short name. */
  readonly id: string;
  /** One sentence says what the patched code does wrong. */
  readonly fault: string;
  /** Whether the fault can lose or change a write that was acknowledged. */
  readonly losesData: boolean;
  readonly edits: readonly Edit[];
  /** The search has only worlds with observers; otherwise it has none. */
  readonly needsObservers?: true;
  /** The search has only life-cycle worlds; otherwise they get the share of one theme. */
  readonly needsLifecycle?: true;
  /** Seconds of processor time; `USUAL_SECONDS` if it is left out. */
  readonly allowedSeconds?: number;
  /** The world in which the simulator found this fault in the product itself, at the commit before the fix. */
  readonly found?: string;
}

/** A known fault in code that the simulator does not run, such as sockets or an offline tool. It never counts as found. */
export interface Outside {
  readonly id: string;
  /** Says why no patch can be tried, and which test covers the fault. */
  readonly outside: string;
}

export type KnownFault = Mutant | Outside;

export function isMutant(fault: KnownFault): fault is Mutant {
  return "edits" in fault;
}

export function allowedSecondsOf(mutant: Mutant): number {
  return mutant.allowedSeconds ?? USUAL_SECONDS;
}

/** An edit does not fit the code, which has changed since the mutant was written. */
export class StaleEditError extends Error {}

/**
 * Returns the patched text of each file that the mutant edits, by the file's path below `packages/`. `read` returns the text as it
 * is. Throws `StaleEditError` unless each edit finds its text exactly once.
 */
export function patchedFiles(mutant: Pick<Mutant, "edits">, read: (file: string) => string): Map<string, string> {
  const texts = new Map<string, string>();
  for (const { file, find, put } of mutant.edits) {
    const parts = (texts.get(file) ?? read(file)).split(find);
    if (parts.length !== 2) {
      throw new StaleEditError(`${file} has ${JSON.stringify(find)} ${parts.length - 1} times, not once`);
    }
    texts.set(file, parts.join(put));
  }
  return texts;
}
