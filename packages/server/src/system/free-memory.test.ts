import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { type FreeMemory, freeMemory, freeMemorySync } from "./free-memory.ts";

const MACHINE = { "proc/meminfo": "MemTotal:    100 kB\nMemFree:  1 kB\nMemAvailable:   40 kB\nSwapFree:   10 kB\n" };

async function freeWith(
  t: TestContext,
  files: Readonly<Record<string, string>>,
  withCgroupSwap = false,
): Promise<FreeMemory | null> {
  const root = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(root, { recursive: true }));
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), text);
  }

  const free = await freeMemory(root, { withCgroupSwap });
  assert.deepEqual(freeMemorySync(root, { withCgroupSwap }), free);
  return free;
}

function v2(path: string, max: string, current: number, high = "max"): Record<string, string> {
  return {
    [`sys/fs/cgroup/${path}/memory.max`]: `${max}\n`,
    [`sys/fs/cgroup/${path}/memory.high`]: `${high}\n`,
    [`sys/fs/cgroup/${path}/memory.current`]: `${current}\n`,
    [`sys/fs/cgroup/${path}/memory.stat`]: "anon 1\nfile 500\nshmem 200\ninactive_file 200\nactive_file 100\n",
  };
}

test("without a limit the machine's available memory and swap count, and without /proc nothing is known", async (t) => {
  const files = { ...MACHINE, "proc/self/cgroup": "0::/a\n", ...v2("a", "max", 900) };
  assert.deepEqual(await freeWith(t, files), { freeBytes: 51_200, limitBytes: 102_400, limitedBy: "machine" });
  assert.equal(await freeWith(t, {}), null);
});

test("cgroup v2: the page cache is free, tmpfs is not, and the tightest ancestor or memory.high decides", async (t) => {
  const own = { ...MACHINE, "proc/self/cgroup": "0::/pod/a\n", ...v2("pod/a", "1000", 900) };
  assert.deepEqual(await freeWith(t, own), { freeBytes: 400, limitBytes: 1000, limitedBy: "cgroup" });
  assert.equal((await freeWith(t, { ...own, ...v2("pod", "2000", 2000) }))?.freeBytes, 300);
  assert.equal((await freeWith(t, { ...own, ...v2("pod/a", "max", 900, "700") }))?.freeBytes, 100);
  assert.equal(
    (await freeWith(t, { ...MACHINE, "proc/self/cgroup": "0::/\n", ...v2(".", "800", 900) }))?.freeBytes,
    200,
  );
});

test("cgroup v1: a container finds its group at the root of the mount, whatever its path says", async (t) => {
  const files = (limit: string): Record<string, string> => ({
    ...MACHINE,
    "proc/self/cgroup": "5:cpu,cpuacct:/x\n4:memory:/docker/abc\n0::/\n",
    "sys/fs/cgroup/memory/memory.usage_in_bytes": "900\n",
    "sys/fs/cgroup/memory/memory.stat": `active_file 1\nhierarchical_memory_limit ${limit}\ntotal_inactive_file 200\ntotal_active_file 100\n`,
  });
  assert.deepEqual(await freeWith(t, files("1000")), { freeBytes: 400, limitBytes: 1000, limitedBy: "cgroup" });
  assert.equal((await freeWith(t, files("9223372036854771712")))?.limitedBy, "machine");
});

test("on request, a cgroup's free memory includes as much of the machine's swap as it may still use", async (t) => {
  const freeBytes = async (files: Record<string, string>) =>
    (await freeWith(t, { ...MACHINE, ...files }, true))?.freeBytes;
  const inV2 = (max: string) => ({
    "proc/self/cgroup": "0::/a\n",
    ...v2("a", "1000", 900),
    "sys/fs/cgroup/a/memory.swap.max": `${max}\n`,
    "sys/fs/cgroup/a/memory.swap.current": "50\n",
  });
  assert.equal(await freeBytes(inV2("0")), 400);
  assert.equal(await freeBytes(inV2("1000")), 400 + 950);
  assert.equal(await freeBytes(inV2("max")), 400 + 10_240);

  const inV1 = (fields: string) => ({
    "proc/self/cgroup": "4:memory:/\n",
    "sys/fs/cgroup/memory/memory.usage_in_bytes": "900\n",
    "sys/fs/cgroup/memory/memory.stat": `hierarchical_memory_limit 1000\n${fields}`,
  });
  assert.equal(await freeBytes(inV1("hierarchical_memsw_limit 1000\ntotal_swap 50\n")), 50);
  assert.equal(await freeBytes(inV1("hierarchical_memsw_limit 2000\ntotal_swap 50\n")), 100 + 950);
  assert.equal(await freeBytes(inV1("")), 100 + 10_240);
});
