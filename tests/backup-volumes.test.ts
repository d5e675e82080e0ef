/** Backups to a volume that is not mounted fail, instead of going to the disk under its mount point. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { NODE, runQuorate, ServerProcess, type StartOptions, until } from "./harness/processes.ts";
import { unless } from "./harness/programs.ts";

const skip = unless(
  () => execFileSync("unshare", ["--mount", "mount", "-t", "tmpfs", "none", tmpdir()], { stdio: "pipe" }),
  "nothing can be mounted",
);

/** Provides a directory with the empty mount point `volume`, and starts a member that backs up every second. */
function bench(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), "quorate-volumes-"));
  const volume = join(root, "volume");
  mkdirSync(volume);
  const members: ServerProcess[] = [];
  const unmount = (): void => void spawnSync("umount", ["--lazy", volume]);
  t.after(async () => {
    await Promise.all(members.map((member) => member.dispose()));
    unmount();
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });
  const start = async (destination: string, options: StartOptions = {}): Promise<ServerProcess> => {
    const flags = ["--unsafe-no-fsync", `--backup-to=${destination}`, "--backup-every=1s"];
    members.push(await ServerProcess.quorate({ directory: join(root, "member"), flags, ...options }));
    return members.at(-1)!;
  };
  /** Returns a Node that runs in a mount namespace of its own, which `script` sets up. */
  const nodeAfter = (script: string): string => {
    const path = join(root, "node");
    writeFileSync(path, `#!/bin/sh\nexec unshare --mount sh -ec '${script}; exec "$@"' - "${NODE}" "$@"\n`);
    chmodSync(path, 0o700);
    return path;
  };
  const mount = (): void => void execFileSync("mount", ["-t", "tmpfs", "none", volume]);
  return { root, volume, start, mount, unmount, nodeAfter };
}

function untilBackup(member: ServerProcess): Promise<unknown> {
  const { length } = member.logged("made a backup");
  return until("a backup is made", () => member.logged("made a backup")[length]);
}

function untilStatus(member: ServerProcess, pattern: RegExp): Promise<string> {
  return until(`the status has ${pattern}`, async () => {
    const { stdout } = await runQuorate(["cluster", "status", `--endpoints=${member.endpoint}`]);
    return pattern.test(stdout) && stdout;
  });
}

describe("a backup volume", { skip, concurrency: true }, () => {
  for (const [what, below] of [
    ["the destination", ""],
    ["its parent", "/backups"],
  ]) {
    test(`that was mounted at ${what} is missed by the running member and after a restart`, async (t) => {
      const { root, volume, start, mount, unmount } = bench(t);
      symlinkSync(volume, join(root, "link"));
      const destination = `${root}/link${below}`;
      mount();
      let member = await start(destination);
      await untilBackup(member);
      assert.doesNotMatch(await untilStatus(member, /last good backup/), /system disk/);
      // With hourly backups, no attempt is between its check and its write when the volume goes.
      await member.kill("SIGTERM");
      member = await start(destination, { ports: member.ports, flags: [`--backup-to=${destination}`] });
      await untilStatus(member, /last good backup/);
      unmount();
      await until("the listing misses the volume", async () => {
        const { stdout, stderr } = await runQuorate(["backup", "list", `--endpoints=${member.endpoint}`]);
        return /volume is no longer mounted/.test(stdout + stderr);
      });
      await untilStatus(member, /Degraded: .*volume is no longer mounted/);

      await member.kill("SIGKILL");
      member = await start(destination, { ports: member.ports });
      await untilStatus(member, /Degraded: .*volume is no longer mounted.*There is no good backup yet/s);
      assert.deepEqual(readdirSync(volume), []);
      mount();
      await untilBackup(member);

      unmount();
      const [, advised] = /or delete (\S+) if/.exec(await untilStatus(member, /Degraded: .*no longer mounted/))!;
      rmSync(advised!);
      await untilStatus(member, /is on the system disk or the data disk of default/);
      await untilBackup(member);
    });
  }

  test("that /etc/fstab lists is missed at the first start", async (t) => {
    const { root, volume, start, nodeAfter } = bench(t);
    writeFileSync(join(root, "fstab"), `nas:/backups ${volume} nfs nofail 0 0\n`);
    const member = await start(volume, { node: nodeAfter(`mount --bind ${root}/fstab /etc/fstab`) });
    await untilStatus(member, /Degraded: .*volume is not mounted, although .etc.fstab lists it.*no good backup yet/s);
    assert.deepEqual(readdirSync(volume), []);
  });

  // The test's directory stands in for /mnt, so it must be on the same file system.
  const isElsewhere = statSync(tmpdir()).dev !== statSync("/").dev && "the temporary directory is on a volume";
  test("under /mnt is missed at the first start", { skip: isElsewhere }, async (t) => {
    const { volume, start, nodeAfter } = bench(t);
    const member = await start("/mnt/backups", { node: nodeAfter(`mount --bind ${volume} /mnt`) });
    await untilStatus(member, /Degraded: .*no volume is mounted for .mnt.backups.*no good backup yet/s);
    assert.deepEqual(readdirSync(volume), []);
    mkdirSync(join(volume, "backups"));
    await untilBackup(member);
  });

  test("under /mnt is missed beside a data volume that is mounted there", { skip: isElsewhere }, async (t) => {
    const { volume, start, nodeAfter } = bench(t);
    mkdirSync(join(volume, "data"));
    const node = nodeAfter(`mount --bind ${volume} /mnt; mount -t tmpfs none /mnt/data`);
    const member = await start("", { node, flags: ["--data-dir=/mnt/data/member", "--backup-to=/mnt/nas/backups"] });
    await untilStatus(member, /Degraded: .*no volume is mounted for .mnt.nas.backups/s);
    assert.deepEqual(readdirSync(volume), ["data"]);
  });
});

for (const flag of ["--data-dir", "--wal-dir"]) {
  test(`no member is created with ${flag} on a missing volume that /etc/fstab lists`, { skip }, async (t) => {
    const { root, volume, start, nodeAfter } = bench(t);
    writeFileSync(join(root, "fstab"), `/dev/sdz ${volume} ext4 nofail 0 0\n`);
    const options = { node: nodeAfter(`mount --bind ${root}/fstab /etc/fstab`), flags: [`${flag}=${volume}/quorate`] };
    // Generated keys are the first files of a start.
    await assert.rejects(
      start("", { ...options, flags: [...options.flags, "--peer-auto-tls"] }),
      /volume is not mounted, although .etc.fstab lists it; mount it, or remove/,
    );
    assert.deepEqual(readdirSync(volume), []);
    writeFileSync(join(root, "fstab"), "");
    await start("", options);
  });
}

test("a volume that /etc/fstab names through a symbolic link has to be mounted", { skip }, async (t) => {
  const { root, volume, start, nodeAfter } = bench(t);
  symlinkSync("volume", join(root, "link"));
  writeFileSync(join(root, "fstab"), `none ${root}/link tmpfs nofail 0 0\n`);
  const startAfter = (script: string) =>
    start("", {
      node: nodeAfter(`mount --bind ${root}/fstab /etc/fstab; ${script}`),
      flags: [`--data-dir=${volume}/quorate`],
    });
  await assert.rejects(startAfter("true"), /link is not mounted/);
  await startAfter(`mount ${root}/link`);
  assert.deepEqual(readdirSync(volume), []);
});

test("a mounted subdirectory of the same device is accepted, and a sandbox's bind mount is not", {
  skip,
}, async (t) => {
  const { root, volume, start, nodeAfter } = bench(t);
  mkdirSync(join(root, "sub"));
  writeFileSync(join(root, "fstab"), `/dev/sdz ${volume} ext4 X-mount.subdir=sub 0 0\n`);
  // mount(8) implements the option as a bind mount of the subdirectory.
  const startOn = (source: string) =>
    start("", {
      node: nodeAfter(`mount --bind ${root}/fstab /etc/fstab; mount --bind ${source} ${volume}`),
      flags: [`--data-dir=${volume}/quorate`],
    });
  await assert.rejects(startOn(volume), /volume is not mounted/);
  await startOn(join(root, "sub"));
  assert.deepEqual(readdirSync(join(root, "sub")), ["quorate"]);
});
