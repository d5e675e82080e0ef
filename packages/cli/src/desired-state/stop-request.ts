/** Lets a command that writes stop between two writes, so that it can say exactly how far it has got. */
import type { Output } from "../history/output-format.ts";

const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** Takes the first signal, or a lack of memory, as a request to stop. A second signal terminates the process. */
export class StopRequest {
  #isMade = false;
  readonly #make = (): void => {
    this.#isMade = true;
  };

  constructor({ memory }: Pick<Output, "memory">) {
    for (const signal of SIGNALS) process.once(signal, this.#make);
    memory?.beginWrites(this.#make);
  }

  get isMade(): boolean {
    return this.#isMade;
  }

  /** Lets signals terminate the process again. */
  close(): void {
    for (const signal of SIGNALS) process.off(signal, this.#make);
  }
}
