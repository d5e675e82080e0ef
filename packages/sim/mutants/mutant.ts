/**
 * Defines a mutant: a known bug that a few text edits inject into the product. Mutants are data, and only a temporary
 * copy of the packages is patched, so the product needs no switches that enable bugs.
 */

/** The default CPU time within which the search must find a mutant, in seconds. */
export const DEFAULT_SECONDS = 60;
/** The CPU time, in seconds, for a bug that appears only when several rare events coincide. */
export const HARD_SECONDS = 600;

export interface Edit {
  /** The path below `packages/`, such as `raft/src/log.ts`. */
  readonly file: string;
  /** The text to replace. It must occur exactly once in the file, after the mutant's earlier edits. */
  readonly find: string;
  /** The replacement text, inserted literally. */
  readonly put: string;
}

export interface Mutant {
  /**
   * A row of docs/internals/failure-catalog.md ("RA-01", or "RA-01b" for its second mutant), an upstream bug report
   * ("hashicorp/raft#695") or a short name.
   */
  readonly id: string;
  /** One sentence that describes what the patched code does wrong. */
  readonly fault: string;
  /** True if the bug can lose or alter an acknowledged write. */
  readonly losesData: boolean;
  readonly edits: readonly Edit[];
  /** If set, the search uses only runs with observers. Otherwise it uses no observers. */
  readonly needsObservers?: true;
  /** If set, the search uses only life-cycle runs. Otherwise those runs get the same share as one fault profile. */
  readonly needsLifecycle?: true;
  /** Like `needsLifecycle`, for PKI runs. */
  readonly needsPki?: true;
  /** Like `needsLifecycle`, for witness runs. */
  readonly needsWitness?: true;
  /** Like `needsLifecycle`, for backup runs. */
  readonly needsBackups?: true;
  /** Like `needsLifecycle`, for gray runs. */
  readonly needsGray?: true;
  /** The search's CPU time limit, in seconds. Defaults to `DEFAULT_SECONDS`. */
  readonly allowedSeconds?: number;
  /** The run spec with which the simulator found this bug in the product itself, at the commit before the fix. */
  readonly found?: string;
}

/**
 * A known bug in code that the simulator does not run, such as sockets or an offline tool. It never counts as found.
 */
export interface UnsimulatedBug {
  readonly id: string;
  /** Explains why no mutant is possible, and which test covers the bug. */
  readonly outside: string;
}

export type KnownBug = Mutant | UnsimulatedBug;

export function isMutant(bug: KnownBug): bug is Mutant {
  return "edits" in bug;
}

export function allowedSecondsOf(mutant: Mutant): number {
  return mutant.allowedSeconds ?? DEFAULT_SECONDS;
}

/** Thrown if an edit does not apply, because the code has changed since the mutant was written. */
export class StaleEditError extends Error {}

/**
 * Returns the patched text of each file that the mutant edits, keyed by the path below `packages/`. `read` returns a
 * file's unpatched text. Throws `StaleEditError` unless each edit matches exactly once.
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
