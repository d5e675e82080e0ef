import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { without } from "../../../../tests/harness/programs.ts";
import { printableLines } from "./lines.ts";
import { escapeForTerminal } from "./terminal.ts";

const MODULE = JSON.stringify(import.meta.resolve("./terminal.ts"));
/** Before Python 3.10, `pty.spawn` never returns on macOS. */
const skip = without("python3 3.10");

/** Returns what a program prints in a terminal. util-linux's `script` would hang after a pause, because it stops with its child. */
function inTerminal(program: string, input = ""): string {
  const command = [process.execPath, "--input-type=module", "-e", program];
  const words = ["-c", "import pty, sys; pty.spawn(sys.argv[1:])", ...command];
  return spawnSync("python3", words, { input, encoding: "utf8", timeout: 30_000 }).stdout;
}

test("in a terminal, progress can overwrite its line, and no other output can", { skip }, () => {
  const program = `
    const { terminal } = await import(${MODULE});
    const { progress, err } = terminal();
    progress.write("\\r1 / 2");
    err("\\rname");`;
  assert.equal(inTerminal(program), "\r1 / 2\\x0dname");
});

test("lines that arrive together each go to their own prompt", { skip }, () => {
  const program = `
    const { askPassword } = await import(${MODULE});
    console.log([await askPassword("1?"), await askPassword("2?"), await askPassword("3?")].join());`;
  assert.match(inTerminal(program, "one\ntwo\nthree\n"), /one,two,three/);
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

test("a line cannot begin another, and escaping it twice changes nothing", () => {
  const shown = printableLines(["a\r\n\tb\x1b[2J\x9b\u2028\u202e", 'ключ "\\"']);
  assert.equal(shown, 'a\\r\\n\\tb\\x1b[2J\\u009b\\u2028\\u202e\nключ "\\"');
  assert.equal(printableLines(shown.split("\n")), shown);
});

test("invalid UTF-8 bytes are shown as hexadecimal escapes", () => {
  assert.equal(escapeForTerminal(Buffer.from([0x61, 0xff, 0xc3, 0xa9, 0xc3, 0x0a, 0x80])), "a\\xffé\\xc3\n\\x80");
});
