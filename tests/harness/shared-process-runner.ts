/**
 * Runs several test files in one process, one after the other. Each becomes a suite of its file's name, so that hooks at a file's top
 * level stay with its tests.
 */
import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { after, before, suite } from "node:test";
import { pathToFileURL } from "node:url";

/**
 * `notePath`: a file that says which of these is running, and is empty when all have ended. Whoever has started this process learns from
 * it which one has ended the process, or never ends.
 */
export function runTogether(files: readonly string[], notePath: string): void {
  for (const file of files) {
    suite(file, async () => {
      const note = (): void => writeFileSync(notePath, file);
      note();
      before(note);
      await import(pathToFileURL(resolve(file)).href);
    });
  }
  after(() => writeFileSync(notePath, ""));
}
