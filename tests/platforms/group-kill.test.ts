/** A member's container as Kubernetes sets it up: in cgroup v2, where the kernel kills all its processes together. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { NamespacedNetwork, withoutNamespaces } from "../harness/network.ts";
import { ROOT, withoutRoot } from "./harness.ts";
import { GUEST_TIMEOUT_MS, VirtualMachine, withoutVirtualMachines } from "./virtual-machine.ts";

const QUORATE = `'${process.execPath}' '${join(ROOT, "dist/quorate.js")}'`;
const POD = "/sys/fs/cgroup/pod";
const IN_CONTAINER = `sh -c 'echo $$ > ${POD}/container/cgroup.procs; exec "$@"' sh`;

const skip = withoutRoot() || withoutVirtualMachines() || withoutNamespaces();

test("a command that does not fit ends alone, where another program takes the member with it", {
  skip,
  timeout: 3 * GUEST_TIMEOUT_MS,
}, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-guest-"));
  const network = new NamespacedNetwork();
  const host = await network.addHost();
  execFileSync(...host.command("ip", ["tuntap", "add", "tap0", "mode", "tap"]));
  const machine = new VirtualMachine({ directory, host, tap: "tap0", modules: [] });
  t.after(async () => {
    await machine.powerOff();
    await network.dispose();
    rmSync(directory, { recursive: true });
  });

  await machine.run(`
    /sbin/ip link set lo up
    mount -t cgroup2 none /sys/fs/cgroup
    echo +memory > /sys/fs/cgroup/cgroup.subtree_control
    mkdir -p ${POD}/container
    echo +memory > ${POD}/cgroup.subtree_control
    echo 192M > ${POD}/memory.max
    echo 1 > ${POD}/container/memory.oom.group
    ${IN_CONTAINER} ${QUORATE} serve --data-dir /tmp/data >/tmp/log 2>&1 &
    until grep -q "ready to serve client requests" /tmp/log; do sleep 1; done`);
  const killCount = async (): Promise<number> =>
    Number(await machine.run(`sed -n 's/^oom_kill //p' ${POD}/memory.events`));

  const bySteps = await machine.run(`head -c 300000000 /dev/zero | ${IN_CONTAINER} ${QUORATE} put key || true`);
  assert.match(bySteps, /not enough memory beside the member \(\d+ MiB of 192 MiB/);

  await machine.run("truncate -s 300M /tmp/large");
  const atOnce = await machine.run(`${IN_CONTAINER} ${QUORATE} get key --client-file /tmp/large || true`);
  assert.match(atOnce, /cannot be used: Failed to allocate memory/);

  assert.equal(await machine.run(`${IN_CONTAINER} ${QUORATE} put still serving`), "OK");
  assert.equal(await killCount(), 0);

  // That the kernel chooses another process first does not save the member.
  const takeAll = "echo 1000 > /proc/self/oom_score_adj; exec dd if=/dev/zero of=/dev/null bs=300M count=1";
  await machine.run(`
    ${IN_CONTAINER} sh -c '${takeAll}' || true
    until grep -q "populated 0" ${POD}/cgroup.events; do sleep 1; done`);
  assert.ok((await killCount()) >= 2);
});
