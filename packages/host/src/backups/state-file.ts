/** A small JSON file of a running member, which is replaced atomically and durably, off the event loop. */
import { writePrivateFileInBackground } from "../system/private-file.ts";

export class StateFile<State> {
  readonly #path: string;
  #savedText = "";
  #saving: Promise<void> = Promise.resolve();

  constructor(path: string) {
    this.#path = path;
  }

  /** Writes `state` after all earlier calls, unless the file has it already. Rejects with file system errors. */
  save(state: State): Promise<void> {
    const text = `${JSON.stringify(state)}\n`;
    const write = async (): Promise<void> => {
      if (text === this.#savedText) return;

      await writePrivateFileInBackground(this.#path, text);
      this.#savedText = text;
    };

    this.#saving = this.#saving.then(write, write);
    return this.#saving;
  }

  /** Resolves when no write is in progress. Whoever has asked for a write gets its error. */
  async settled(): Promise<void> {
    await Promise.allSettled([this.#saving]);
  }
}
