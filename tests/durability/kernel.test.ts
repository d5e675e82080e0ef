/** The other tests here observe calls to Node. These confirm with strace that Node passes them on to the kernel. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { NODE, ServerProcess, until } from "../harness/processes.ts";
import { unless, without } from "../harness/programs.ts";

const skip =
  without("strace") ||
  unless(() => execFileSync("strace", ["-D", "true"], { stdio: "pipe" }), "no process can be traced here");
const root = realpathSync(mkdtempSync(join(tmpdir(), "quorate-strace-")));
after(() => rmSync(root, { recursive: true }));

/** Follows threads, and prints the path of each descriptor. */
const STRACE_FLAGS = ["-f", "-y", "--seccomp-bpf"];

/** Each way in which the product syncs, as code for the file `path`, with the system call that must result. */
const SYNCS: readonly (readonly [code: string, call: RegExp])[] = [
  ['fs.fsyncSync(fs.openSync(path, "w"))', /fsync\(\d+<PATH>/],
  ['fs.fdatasyncSync(fs.openSync(path, "w"))', /fdatasync\(\d+<PATH>/],
  ['await promisify(fs.fsync)(fs.openSync(path, "w"))', /fsync\(\d+<PATH>/],
  ['await promisify(fs.fdatasync)(fs.openSync(path, "w"))', /fdatasync\(\d+<PATH>/],
  ["await (await open(path)).sync()", /fsync\(\d+<PATH>/],
  ["await (await open(path)).datasync()", /fdatasync\(\d+<PATH>/],
  ['fs.writeFileSync(path, "text", { flush: true })', /write\(\d+<PATH>.*fsync\(\d+<PATH>/s],
  ['await fs.promises.writeFile(path, "text", { flush: true })', /write\(\d+<PATH>.*fsync\(\d+<PATH>/s],
  ['await pipeline(["text"], fs.createWriteStream(path, { flush: true }))', /write\(\d+<PATH>.*fsync\(\d+<PATH>/s],
  [
    'await pipeline(["text"], (await open(path)).createWriteStream({ flush: true }))',
    /write\(\d+<PATH>.*fsync\(\d+<PATH>/s,
  ],
  ["fs.openSync(path, fs.constants.O_CREAT | fs.constants.O_DSYNC)", /"PATH", [\w|]*O_DSYNC/],
];

test("Node makes the system call for each way of syncing", { skip }, () => {
  const script = `
    import fs from "node:fs";
    import { pipeline } from "node:stream/promises";
    import { promisify } from "node:util";
    const handles = [];
    const open = async (path) => handles[handles.push(await fs.promises.open(path, "w")) - 1];
    ${SYNCS.map(([code], at) => `{ const path = ${JSON.stringify(`${root}/${at}`)}; ${code}; }`).join("\n")}`;
  for (const node of new Set([process.execPath, NODE])) {
    const flags = [...STRACE_FLAGS, "-o", `${root}/calls`, "-e", "trace=openat,write,fsync,fdatasync"];
    execFileSync("strace", [...flags, node, "--input-type=module", "-e", script]);
    const trace = readFileSync(`${root}/calls`, "utf8");
    for (const [at, [code, call]] of SYNCS.entries()) {
      assert.match(trace.replaceAll(`${root}/${at}`, "PATH"), call, `${node} does not sync with ${code}`);
    }
  }
});

test("the response to a put is written after the entry's write with O_DSYNC has returned", { skip }, async (t) => {
  const [node, output] = [`${root}/node`, `${root}/member-calls`];
  // With -D the member stays this process's child. The delay gives an early response the time to overtake the write.
  const flags = "-D -s 1024 -e trace=openat,pwrite64,write,writev -e inject=pwrite64:delay_enter=20ms";
  const command = `exec strace ${STRACE_FLAGS.join(" ")} ${flags} -o "${output}" "${process.execPath}" "$@"`;
  writeFileSync(node, `#!/bin/sh\n${command}\n`, { mode: 0o700 });
  const member = await ServerProcess.quorate({ node });
  t.after(() => member.dispose());
  const body = JSON.stringify({ key: btoa("the traced key") });
  assert.equal((await fetch(`http://${member.endpoint}/v3/kv/put`, { method: "POST", body })).status, 200);

  const isResponse = (line: string): boolean => /writev?\(\d+<(socket|TCP).*revision\\":\\"2/.test(line);
  const before = await until("the response is traced", () => {
    const lines = readFileSync(output, "utf8").split("\n");
    return lines.some(isResponse) && lines.slice(0, lines.findIndex(isResponse)).join("\n");
  });
  const write = /^(\d+) +pwrite64\((\d+<[^>]*\.wal>).*the traced key.*/m.exec(before);
  assert.ok(write !== null, "the entry is written before the response");
  const [, thread, descriptor] = write;
  /** Returns the lines of one thread. strace splits a call into two lines if another thread's call intervenes. */
  const callsOf = (text: string, id: string | undefined): string[] => {
    const own = text.split("\n").filter((line) => line.startsWith(`${id} `));
    return own
      .join("\n")
      .replaceAll(/ <unfinished \.\.\.>\n.*? resumed>/g, "")
      .split("\n");
  };
  assert.match(callsOf(before.slice(write.index), thread)[0]!, /\) += [1-9]\d*( \(DELAYED\))?$/);
  const opening = callsOf(before.slice(0, write.index), String(member.pid)).findLast((line) =>
    line.endsWith(`= ${descriptor}`),
  );
  assert.match(opening!, /O_DSYNC/);
});
