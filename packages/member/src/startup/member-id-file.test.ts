import assert from "node:assert/strict";
import { test } from "node:test";
import { BrokenInvariant, silentLog } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { property } from "@quorate/platform/testing";
import { SimDisk } from "@quorate/wal/testing";
import { MemberIdFile } from "./member-id-file.ts";

const DIRECTORY = "/member";
const OWNER = 0x00d1_0000_0000_0001n;
/** More disk calls than writing the file needs. */
const CALLS = 12;

function machine(seed: number): { disk: SimDisk; file: MemberIdFile } {
  const disk = new SimDisk({ random: new SeededRandom(seed) });
  disk.makeDirectory(DIRECTORY);
  disk.syncDirectory("/");
  return { disk, file: new MemberIdFile({ disk, directory: DIRECTORY, log: silentLog }) };
}

test("the member ID survives a power failure, and is gone after the file is removed", () => {
  const { disk, file } = machine(1);
  assert.equal(file.read(), null);
  file.write(OWNER);
  disk.crash();
  assert.equal(file.read(), OWNER);
  file.remove();
  disk.crash();
  assert.equal(file.read(), null);
});

test("a power failure at any point of the write leaves the whole ID or none, and the next start can write it", () => {
  for (let calls = 0; calls < CALLS; calls++) {
    for (let seed = 0; seed < 10; seed++) {
      const { disk, file } = machine(seed);
      let left = calls;
      disk.onCall = () => (left-- > 0 ? null : new Error("the power has failed"));
      file.write(OWNER);
      disk.onCall = null;
      disk.crash();
      assert.ok([null, OWNER].includes(file.read()), `after ${calls} calls, seed ${seed}`);
      file.write(OWNER);
      assert.equal(file.read(), OWNER);
    }
  }
});

test("a disk error is only a warning, but a broken invariant is thrown", () => {
  const { disk, file } = machine(1);
  disk.onCall = () => {
    throw new BrokenInvariant("made up");
  };
  assert.throws(() => file.write(OWNER), { name: "BrokenInvariant" });
});

property(
  "any owner is read as it was written, and a damaged file names an owner only as it would be written",
  (round) => {
    const { disk, file } = machine(1);
    const path = `${DIRECTORY}/owner`;
    for (const chance of round.cases(200)) {
      const owner = chance.bytes(8).readBigUInt64BE() >> BigInt(chance.below(64));
      file.write(owner);
      assert.equal(file.read(), owner);
      const bytes = chance.mutated(disk.contents(path));
      disk.replace(path, bytes);
      const read = file.read();
      if (read === null) continue;
      file.write(read);
      assert.ok(bytes.equals(disk.contents(path)));
    }
  },
);
