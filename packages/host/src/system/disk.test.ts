import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path, { join } from "node:path";
import { after, test } from "node:test";
import { diskSuite } from "@quorate/wal/testing";
import { NodeDisk } from "./disk.ts";

const root = fs.mkdtempSync(path.join(os.tmpdir(), "quorate-disk-"));
after(() => fs.rmSync(root, { recursive: true }));
let count = 0;

function newDirectory(): string {
  const directory = `${root}/${++count}`;
  fs.mkdirSync(directory);
  return directory;
}

for (const durableWriteMethod of ["dsync", "fdatasync", "none"] as const) {
  diskSuite(`machine's disk, ${durableWriteMethod}`, () => ({
    disk: new NodeDisk({ durableWriteMethod }),
    directory: newDirectory(),
    // Real I/O completes on its own, so there is nothing to drive.
    settle: () => {},
  }));

  test(`a failed durable write reports the system's error code: ${durableWriteMethod}`, async (context) => {
    if (!fs.existsSync("/dev/full")) return context.skip("no /dev/full");
    const file = new NodeDisk({ durableWriteMethod }).open("/dev/full", "write");
    const error = await new Promise<Error | null>((resolve) => file.writeDurably(Buffer.alloc(9), 0, 9, 0, resolve));
    assert.equal((error as NodeJS.ErrnoException).code, "ENOSPC");
    file.close();
  });
}

test("nothing is fsynced if fsync is disabled", (context) => {
  const disk = new NodeDisk({ durableWriteMethod: "none" });
  const directory = newDirectory();
  const forced = [context.mock.method(fs, "fsyncSync"), context.mock.method(fs, "fdatasyncSync")];
  const file = disk.open(`${directory}/file`, "create");
  file.sync();
  disk.syncDirectory(directory);
  file.close();
  assert.deepEqual(
    forced.map((each) => each.mock.callCount()),
    [0, 0],
  );
});

test("during a durable write, a second write and closing the file are rejected", async () => {
  const file = new NodeDisk().open(`${newDirectory()}/file`, "create");
  const bytes = Buffer.alloc(100);
  const ended = new Promise((resolve) => file.writeDurably(bytes, 0, 100, 0, resolve));
  assert.throws(() => file.writeDurably(bytes, 0, 100, 100, () => {}), /already in progress/);
  assert.throws(() => file.close(), /under way/);
  assert.equal(await ended, null);
  file.close();
});

test("files and directories are accessible only to the owner", () => {
  const directory = newDirectory();
  const disk = new NodeDisk();
  disk.open(`${directory}/file`, "create").close();
  disk.makeDirectory(`${directory}/inner`);
  assert.equal(fs.statSync(`${directory}/file`).mode & 0o077, 0);
  assert.equal(fs.statSync(`${directory}/inner`).mode & 0o077, 0);
});

test("without a free file descriptor, opening a file frees one first, and fails if none can be freed", () => {
  const script = `
    const { closeSync, openSync } = require("node:fs");
    const { NodeDisk, openingWith } = require(${JSON.stringify(join(import.meta.dirname, "disk.ts"))});
    const held = [];
    const fill = () => {
      try {
        for (;;) held.push(openSync("/dev/null", "r"));
      } catch {}
    };
    let spare = 2;
    const makeRoom = () => spare-- > 0 && (closeSync(held.pop()), true);
    const disk = new NodeDisk({ openFile: openingWith(makeRoom) });
    for (let i = 0; i < 3; i++) {
      // Another thread may have held a descriptor during the last round.
      fill();
      try {
        disk.open("/dev/null", "read");
        console.log("opened");
      } catch ({ code }) {
        console.log(code);
      }
    }`;
  const { stdout } = spawnSync("sh", ["-c", 'ulimit -n 64; exec "$@"', "sh", process.execPath, "-e", script], {
    encoding: "utf8",
  });
  assert.equal(stdout, "opened\nopened\nEMFILE\n");
});
