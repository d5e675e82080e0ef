import fs from "node:fs";
import { mock } from "node:test";

/** Collects what commands write to standard output and error, in place of writing it, until the result is disposed. */
export function captureOutput(): { stdout: string; stderr: string } & Disposable {
  const captured = { stdout: "", stderr: "" };
  const { writeSync } = fs;
  const mocked = mock.method(fs, "writeSync", (...given: Parameters<typeof writeSync>) => {
    const [descriptor, data] = given;
    if (descriptor > 2) return writeSync(...given);

    captured[descriptor === 1 ? "stdout" : "stderr"] += String(data);
    return data.length;
  });

  return Object.assign(captured, { [Symbol.dispose]: () => mocked.mock.restore() });
}
