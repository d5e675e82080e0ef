/** tests/backup-volumes.test.ts mounts and unmounts real volumes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkMounted, expectedMounts, mountPointsIn, type Placement } from "./mount-points.ts";

const placed = (path: string, mountPoint: string, exists = true): Placement => ({
  path,
  mountPoint,
  exists,
  device: 1n,
});

test("fstab's mount points are read, without comments, swap and bind mounts", () => {
  const lines = [
    "# /dev/sdb /old ext4 defaults",
    "UUID=1 / ext4 defaults 0 1",
    "  nas:/export\t/mnt/my\\040share/ nfs noauto,nofail\r",
    "/swapfile none swap sw",
    "/srv/a /b none ro,bind",
    "",
    "tmpfs /short tmpfs",
  ];
  assert.deepEqual(mountPointsIn(lines.join("\n")), ["/", "/mnt/my share", "/short"]);
});

test("a volume is missing if the path is below its mount point, and on a file system from above it", () => {
  const expected = ["/", "/mnt"].map((path) => ({ path, problem: `no ${path}` }));
  for (const path of ["/mnt", "/mnt/b"]) assert.throws(() => checkMounted(placed(path, "/"), expected), /no \/mnt/);
  for (const place of [placed("/mnt/b", "/mnt"), placed("/mnt/b", "/mnt/b"), placed("/mnt2/b", "/")])
    checkMounted(place, expected);
});

test("only a directory that has yet to be created is expected on a volume because it is under /mnt or /media", async () => {
  const problemsOf = async (exists: boolean): Promise<number> =>
    (await expectedMounts(placed("/mnt/b", "/", exists))).filter(({ problem }) => problem.includes("create")).length;
  assert.deepEqual([await problemsOf(false), await problemsOf(true)], [2, 0]);
});
