/** tests/backup-volumes.test.ts mounts and unmounts real volumes. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { checkMounted, expectedMounts, listedMounts, mountPointsIn, type Placement } from "./mount-points.ts";
import { mountTable } from "./mounts.ts";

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

test("a mount point is followed through symbolic links, but not in a circle or through an unrelated share", async (t) => {
  const root = realpathSync(mkdtempSync(`${tmpdir()}/quorate-mounts-`));
  t.after(() => rmSync(root, { recursive: true }));
  mkdirSync(`${root}/share`);
  const links = { relative: "volume", chain: `${root}/relative`, above: ".", loop: "loop", "share/back": "../volume" };
  for (const [name, target] of Object.entries(links)) symlinkSync(target, `${root}/${name}`);

  const expectedFor = async (name: string, mountinfo = ""): Promise<string | undefined> =>
    (await listedMounts(`${root}/volume/data`, `/dev/sdz ${root}/${name} ext4`, mountTable(mountinfo)))[0]?.path;
  for (const name of ["volume", "relative", "chain", "above/volume", "share/back"])
    assert.equal(await expectedFor(name), `${root}/volume`, name);
  assert.equal(await expectedFor("loop"), undefined);
  assert.equal(await expectedFor("share/back", `2 1 0:9 / ${root}/share rw shared:1 - nfs4 nas:/ rw`), undefined);
});

test("a subdirectory of the same device counts as mounted, and a sandbox's bind mount does not", async () => {
  const isMountedWith = async (...lines: string[]): Promise<boolean> => {
    const table = mountTable(["1 0 8:1 / / rw - ext4", ...lines].join("\n"));
    return (await listedMounts("/volume/data", "/dev/sda1 /volume ext4 X-mount.subdir=sub", table)).length === 0;
  };
  assert.equal(await isMountedWith(), false);
  assert.equal(await isMountedWith("2 1 8:1 /volume /volume rw - ext4"), false);
  assert.equal(await isMountedWith("2 1 8:1 /sub /volume rw - ext4"), true);
  assert.equal(await isMountedWith("2 1 8:1 /sub /volume rw - ext4", "3 2 8:1 /sub /volume rw - ext4"), true);
});
