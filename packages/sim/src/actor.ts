/** What the simulation asks of a client, the operator, the source of faults or an oracle. Each is built from a cluster. */
import type { Oracle } from "./oracles/verdict.ts";

/** Something that has to happen once all is well, and has not yet. */
export interface Awaited {
  readonly oracle: Oracle;
  /** A constant sentence, such as "watchers catch up once all is well". */
  readonly rule: string;
  readonly detail: string;
}

export interface Actor {
  /** The faults have ended: the actor undoes whatever it has broken. */
  heal?(): void;
  /** Asked while the world heals. When no actor waits for anything, the world stops. */
  awaitedToServe?(): Awaited | null;
  /** Asked after the world has stopped. When no actor waits for anything, the world is at rest. */
  awaitedToRest?(): Awaited | null;
  /** Judges the whole run, at rest. Throws a Violation. */
  verify?(): void;
}
