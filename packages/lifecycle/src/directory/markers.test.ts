import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { SimDisk } from "@quorate/wal/testing";
import { readMarker, removeMarker, writeMarker } from "./markers.ts";

function dataDirectory(): SimDisk {
  const disk = new SimDisk({ random: { below: () => 0 } });
  for (const path of ["/data", "/data/member"]) disk.makeDirectory(path);
  for (const path of ["/", "/data"]) disk.syncDirectory(path);
  return disk;
}

test("a marker file survives a power failure, and can be removed twice", () => {
  const disk = dataDirectory();
  const platform = { disk, log: silentLog };
  writeMarker("/data", "superseded", "restored by Zoë", platform);
  disk.crash();
  assert.equal(readMarker("/data", "superseded", disk), "restored by Zoë");
  removeMarker("/data", "superseded", platform);
  removeMarker("/data", "superseded", platform);
  assert.equal(readMarker("/data", "superseded", disk), null);
});

test("a failed write keeps the earlier text, and does not hinder the next write", () => {
  const disk = dataDirectory();
  const platform = { disk, log: silentLog };
  writeMarker("/data", "corrupt", "first", platform);
  disk.onCall = (call) => (call === "rename" ? new Error("EIO") : null);
  writeMarker("/data", "corrupt", "second, and longer", platform);
  assert.equal(readMarker("/data", "corrupt", disk), "first");
  disk.onCall = null;
  writeMarker("/data", "corrupt", "", platform);
  assert.equal(readMarker("/data", "corrupt", disk), "");
});
