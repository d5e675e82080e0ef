/** The real disk keeps the promises of `Disk`, on which everything that the simulator shows depends. */
import assert from "node:assert/strict";
import fs from "node:fs";
import { describe, type TestContext, test } from "node:test";
import type { DiskFile } from "@quorate/platform";
import { type DurableWriteMethod, NodeDisk } from "../../packages/host/src/system/disk.ts";
import { RecordedDisk } from "./recorded-disk.ts";

const TEXT = Buffer.from("0123456789");

interface Subject {
  readonly recorded: RecordedDisk;
  readonly disk: NodeDisk;
  readonly file: DiskFile;
}

/** Returns a disk with the durable file "directory/file", which is open. */
function subjectOf(t: TestContext, durableWriteMethod: DurableWriteMethod | undefined): Subject {
  const recorded = new RecordedDisk(t);
  recorded.given({ "directory/file": "old contents" });
  const disk = new NodeDisk(durableWriteMethod === undefined ? {} : { durableWriteMethod });
  const file = disk.open(recorded.path("directory/file"), "write");
  t.after(() => file.close());
  return { recorded, disk, file };
}

type Done = (error: Error | null) => void;

/** Each operation makes a change, and calls `done` when the disk says that the change is durable. */
const OPERATIONS: Readonly<Record<string, (subject: Subject, done: Done) => void>> = {
  sync({ file }, done) {
    file.write(TEXT, 2, 8, 3);
    file.sync();
    done(null);
  },
  writeDurably: ({ file }, done) => file.writeDurably(TEXT, 2, 8, 9, done),
  truncateDurably: ({ file }, done) => file.truncateDurably(3, done),
  syncDirectory({ recorded, disk, file }, done) {
    disk.rename(file.path, `${file.path}.renamed`);
    disk.syncDirectory(recorded.path("directory"));
    done(null);
  },
  syncDirectoryInBackground({ recorded, disk, file }, done) {
    disk.rename(file.path, `${file.path}.renamed`);
    disk.syncDirectoryInBackground(recorded.path("directory"), done);
  },
};

/** Resolves with what a power failure would lose at the moment of the completion. */
function lostAtCompletion(name: string, subject: Subject): Promise<string[]> {
  return new Promise((resolve, reject) => {
    OPERATIONS[name]!(subject, (error) => (error === null ? resolve(subject.recorded.lost()) : reject(error)));
  });
}

for (const method of [undefined, "dsync", "fdatasync"] as const) {
  describe(`the disk with ${method ?? "its default method"}`, () => {
    for (const name of Object.keys(OPERATIONS)) {
      test(`${name} completes only when its change is durable`, async (t) => {
        assert.deepEqual(await lostAtCompletion(name, subjectOf(t, method)), []);
      });

      test(`${name} reports a failed sync`, async (t) => {
        const subject = subjectOf(t, method);
        subject.recorded.failSyncs();
        await assert.rejects(lostAtCompletion(name, subject), { code: "EIO" });
      });
    }

    test("writeDurably persists all of a write that the kernel takes in pieces", async (t) => {
      const subject = subjectOf(t, method);
      const { write } = fs;
      t.mock.method(fs, "write", (descriptor: number, from: Buffer, start: number, _: number, at: number, done: Done) =>
        write(descriptor, from, start, 1, at, done),
      );
      assert.deepEqual(await lostAtCompletion("writeDurably", subject), []);
      assert.equal(
        fs.readFileSync(`${subject.recorded.afterPowerFailure("directory")}/file`, "utf8"),
        "old conte234567",
      );
    });
  });
}

// This also shows that the recording notices a missing sync.
for (const name of Object.keys(OPERATIONS)) {
  test(`with fsync disabled, ${name} persists nothing`, async (t) => {
    const subject = subjectOf(t, "none");
    const ofRename = ["name of directory/file.renamed", "removal of directory/file"];
    const expected = name.includes("Directory") ? ofRename : ["contents of directory/file"];
    assert.deepEqual(await lostAtCompletion(name, subject), expected);
    assert.equal(fs.readFileSync(`${subject.recorded.afterPowerFailure("directory")}/file`, "utf8"), "old contents");
  });
}

test("a file's sync does not persist its name, nor a directory's sync its own name or its files' contents", (t) => {
  const { recorded, disk } = subjectOf(t, undefined);
  disk.makeDirectory(recorded.path("new"));
  const unsynced = disk.open(recorded.path("new/unsynced"), "create");
  disk.syncDirectory(recorded.path("new"));
  const synced = disk.open(recorded.path("new/synced"), "create");
  synced.sync();
  for (const file of [unsynced, synced]) file.close();
  assert.deepEqual(recorded.lost(), ["contents of new/unsynced", "name of new", "name of new/synced"]);
  assert.deepEqual(fs.readdirSync(recorded.afterPowerFailure("new")), []);
});
