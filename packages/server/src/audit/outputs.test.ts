import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

/** Makes a bulk write of one line, and retracts the line as the writer does if its line feed does not fit. */
const WRITE_LINE = `
  import { openerOf } from ${JSON.stringify(new URL("outputs.ts", import.meta.url).href)};
  import { pageAligned } from ${JSON.stringify(import.meta.resolve("@quorate/member/audit"))};
  const line = pageAligned(7).fill("second\\n");
  const output = await openerOf(process.argv[1])();
  const writtenBytes = await output.write(line, 0, line.length, true);
  if (writtenBytes < line.length)
    await output.write(line, writtenBytes, line.length, false).catch(() => output.retract(writtenBytes));
  await output.close();
  console.log(writtenBytes);
`;

test("a line that is cut inside its padding is retracted with the padding", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-outputs-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, "audit.log");
  writeFileSync(path, "first\n");
  // The limit is 512 or 1,024 bytes, depending on the shell, and so lies inside the padding of the first block.
  const command = [process.execPath, "--input-type=module", "-e", WRITE_LINE, path];
  const printed = execFileSync("sh", ["-c", 'ulimit -f 1; exec "$@"', "sh", ...command], { encoding: "utf8" });
  if (Number(printed) === "second\n".length) return t.skip("the temporary directory has no direct I/O");
  assert.equal(readFileSync(path, "latin1"), "first\n");
});
