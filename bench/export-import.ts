/** Measures the time and peak RSS of `quorate import` and `export` for a million keys with values of 100 bytes, at one member. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, closeSync, openSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { KeyFileWriter } from "@quorate/key-files/writer";
import { newDirectory, QUORATE, withServer } from "./load/servers.ts";
import { roundsOr, scaled } from "./load/settings.ts";

const KEY_COUNT = scaled(1_000_000);
const KEYS_PER_WRITE = 1000;
const PREFIX = "app/";
/** The peak of getrusage() would include this process's memory at the fork. */
const REPORT_RSS =
  "data:text/javascript,import fs from 'node:fs';process.on('exit',()=>console.error(fs.readFileSync('/proc/self/status','utf8')))";

const root = newDirectory("quorate");
const input = join(root, "input.yaml");
const output = join(root, "output");
try {
  writeInput();
  for (let round = 0; round < roundsOr(3); round++) {
    await withServer("quorate", async ({ port }) => {
      await measure(port, "import", input, "--yes");
      await measure(port, "export");
    });
    if (!readFileSync(output).equals(readFileSync(input))) throw new Error("the export differs from what was imported");
  }
} finally {
  rmSync(root, { recursive: true });
}

function writeInput(): void {
  const writer = new KeyFileWriter("yaml", Buffer.from(PREFIX));
  let text = writer.begin();
  for (let i = 0; i < KEY_COUNT; i++) {
    const key = `service/${String(i).padStart(7, "0")}`;
    text += writer.entry(Buffer.from(key), Buffer.from(randomBytes(75).toString("base64")));
    if (i % KEYS_PER_WRITE !== 0) continue;

    appendFileSync(input, text);
    text = "";
  }
  appendFileSync(input, text + writer.end());
}

async function measure(port: number, command: string, ...more: string[]): Promise<void> {
  const args = [`--import=${REPORT_RSS}`, QUORATE, command, PREFIX, ...more, `--endpoints=127.0.0.1:${port}`];
  const descriptor = openSync(output, "w");
  const startedMs = performance.now();
  const child = spawn(process.execPath, args, { stdio: ["ignore", descriptor, "pipe"] });
  closeSync(descriptor);

  const [chunks, [code]] = await Promise.all([child.stderr!.toArray(), once(child, "exit")]);
  const seconds = (performance.now() - startedMs) / 1000;
  const stderr = chunks.join("");
  if (code !== 0) throw new Error(`${command} failed: ${stderr}`);

  const megabytes = (Number(/^VmHWM:\s+(\d+)/m.exec(stderr)![1]) * 1024) / 1e6;
  console.log(`${command} of ${KEY_COUNT} keys: ${seconds.toFixed(1)} s, ${megabytes.toFixed(0)} MB`);
}
