import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { without } from "../../../../tests/harness/programs.ts";
import { escapeForTerminal } from "./terminal.ts";

test("in a terminal, progress can overwrite its line, and no other output can", {
  skip: without("script"),
}, (context) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-terminal-"));
  context.after(() => rmSync(directory, { recursive: true }));
  const program = `
    const { terminal } = await import(process.env.TERMINAL);
    const { progress, err } = terminal();
    progress.write("\\r1 / 2");
    err("\\rname");`;
  const env = {
    ...process.env,
    TERMINAL: pathToFileURL(join(import.meta.dirname, "terminal.ts")).href,
    NODE: process.execPath,
    PROGRAM: program,
  };
  const command = '"$NODE" --input-type=module -e "$PROGRAM"';
  const { stdout } = spawnSync("script", ["-qec", command, join(directory, "log")], { env, encoding: "utf8" });
  assert.equal(stdout, "\r1 / 2\\x0dname");
});

test("lines that arrive together each go to their own prompt", { skip: without("script") }, () => {
  const program = `
    const { askPassword } = await import(${JSON.stringify(join(import.meta.dirname, "terminal.ts"))});
    console.log([await askPassword("1?"), await askPassword("2?"), await askPassword("3?")].join());`;
  const { stdout } = spawnSync(
    "script",
    ["-qec", `"${process.execPath}" --input-type=module -e "$PROGRAM"`, "/dev/null"],
    {
      input: "one\ntwo\nthree\n",
      encoding: "utf8",
      env: { ...process.env, PROGRAM: program },
      timeout: 30_000,
    },
  );
  assert.match(stdout, /one,two,three/);
});

test("terminal control characters are escaped", () => {
  assert.equal(escapeForTerminal(Buffer.from("\x1b[2Jgone\x07\n")), "\\x1b[2Jgone\\x07\n");
  assert.equal(escapeForTerminal(Buffer.from("100\r999")), "100\\x0d999");
  assert.equal(escapeForTerminal(Buffer.from("\x9b2J")), "\\u009b2J");
  assert.equal(escapeForTerminal(Buffer.from("a\u202etxt.exe")), "a\\u202etxt.exe");
});

test("text in any alphabet, newlines and tabs are not escaped", () => {
  for (const text of ["ключ\t鍵\nمفتاح\r\n", "👩‍👧 e\u0301", "می‌خواهم", "\ufffd"])
    assert.equal(escapeForTerminal(Buffer.from(text)), text);
});

test("invalid UTF-8 bytes are shown as hexadecimal escapes", () => {
  assert.equal(escapeForTerminal(Buffer.from([0x61, 0xff, 0xc3, 0xa9, 0xc3, 0x0a, 0x80])), "a\\xffé\\xc3\n\\x80");
});
