/**
 * Runs several test files in one process, one after the other. Each becomes a suite of its file's name, so that hooks at a file's top
 * level stay with its tests.
 */
import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { after, before, suite } from "node:test";
import { pathToFileURL } from "node:url";

/**
 * Runs the test files. `notePath` is a file that holds the name of the running test file, and is emptied at the end.
 * The parent reads it to identify a test file that crashed or hung.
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
