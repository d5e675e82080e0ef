import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir, totalmem } from "node:os";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { type MemoryReading, RESERVED_ADDRESS_BYTES, readMemory, readMemorySync } from "./memory-gauge.ts";

const MIB = 1024 * 1024;
const MACHINE = { "proc/meminfo": "MemTotal:    100 kB\nMemFree:  1 kB\nMemAvailable:   40 kB\nSwapFree:   0 kB\n" };
const WITH_SWAP = { "proc/meminfo": "MemTotal:    100 kB\nMemAvailable:   40 kB\nSwapFree:   10 kB\n" };

async function readWith(
  t: TestContext,
  files: Readonly<Record<string, string>>,
  { isShared = false } = {},
): Promise<MemoryReading> {
  const root = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(root, { recursive: true }));
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), text);
  }

  const reading = await readMemory({ root, isShared });
  assert.deepEqual(readMemorySync({ root, isShared }), reading);
  return reading;
}

function v2(path: string, max: string, current: number, high = "max"): Record<string, string> {
  return {
    [`sys/fs/cgroup/${path}/memory.max`]: `${max}\n`,
    [`sys/fs/cgroup/${path}/memory.high`]: `${high}\n`,
    [`sys/fs/cgroup/${path}/memory.current`]: `${current}\n`,
    [`sys/fs/cgroup/${path}/memory.stat`]:
      "anon 1\nfile 500\nshmem 200\ninactive_file 200\nactive_file 60\nslab_reclaimable 40\n",
  };
}

test("without a limit the machine's available memory and swap count", async (t) => {
  const files = { ...WITH_SWAP, "proc/self/cgroup": "0::/a\n", ...v2("a", "max", 900) };
  assert.deepEqual(await readWith(t, files), { freeBytes: 51_200, limitBytes: 102_400, limitedBy: "machine" });
});

test("cgroup v2: the page cache is free, tmpfs is not, and the tightest ancestor or memory.high decides", async (t) => {
  const own = { ...MACHINE, "proc/self/cgroup": "0::/pod/a\n", ...v2("pod/a", "1000", 900) };
  assert.deepEqual(await readWith(t, own), { freeBytes: 400, limitBytes: 1000, limitedBy: "container" });
  assert.equal((await readWith(t, { ...own, ...v2("pod", "2000", 2000) })).freeBytes, 300);
  assert.equal((await readWith(t, { ...own, ...v2("pod/a", "max", 900, "700") })).freeBytes, 100);
  assert.equal(
    (await readWith(t, { ...MACHINE, "proc/self/cgroup": "0::/\n", ...v2(".", "800", 900) })).freeBytes,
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
  assert.deepEqual(await readWith(t, files("1000")), { freeBytes: 400, limitBytes: 1000, limitedBy: "container" });
  assert.equal((await readWith(t, files("9223372036854771712"))).limitedBy, "machine");
});

test("a cgroup's free memory includes as much of the machine's swap as it may still use", async (t) => {
  const freeBytes = async (files: Record<string, string>) => (await readWith(t, { ...WITH_SWAP, ...files })).freeBytes;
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

test("the limit and the free memory are each the smallest, even if different limits set them", async (t) => {
  const pod = { ...MACHINE, "proc/self/cgroup": "0::/pod/a\n", ...v2("pod/a", "max", 900), ...v2("pod", "2000", 900) };
  assert.deepEqual(await readWith(t, pod), { limitBytes: 2000, freeBytes: 1400, limitedBy: "container" });

  const onFullMachine = { ...pod, "proc/meminfo": "MemTotal: 100 kB\nMemAvailable: 1 kB\n" };
  assert.deepEqual(await readWith(t, onFullMachine), { limitBytes: 2000, freeBytes: 1024, limitedBy: "container" });
});

test("ulimit -v is a limit less what Node reserves, and no more is free than can still be mapped", async (t) => {
  const addressBytes = RESERVED_ADDRESS_BYTES + 500 * MIB;
  const files = (limit: number | "unlimited", mappedBytes: number): Record<string, string> => ({
    "proc/meminfo": "MemTotal: 8388608 kB\nMemAvailable: 8388608 kB\n",
    "proc/self/limits": `Max open files  1024  1024  files\nMax address space  ${limit}  unlimited  bytes\n`,
    "proc/self/status": `VmSize:\t${mappedBytes / 1024} kB\nRssAnon:\t  ${90 * 1024} kB\nVmSwap:\t  ${10 * 1024} kB\n`,
  });

  const reading = await readWith(t, files(addressBytes, 1500 * MIB));
  assert.deepEqual(reading, { limitBytes: 500 * MIB, freeBytes: 400 * MIB, limitedBy: "address space" });
  assert.equal((await readWith(t, files(addressBytes, addressBytes - 7 * MIB))).freeBytes, 7 * MIB);
  assert.equal((await readWith(t, files("unlimited", 1500 * MIB))).limitedBy, "machine");
  assert.equal((await readWith(t, files(addressBytes, 1500 * MIB), { isShared: true })).limitedBy, "machine");
});

test("the free memory is unknown without /proc, without a cgroup's usage, or if a file fails to be read", async (t) => {
  assert.deepEqual(await readWith(t, {}), { limitBytes: totalmem(), freeBytes: null, limitedBy: "machine" });

  const inCgroup = { ...MACHINE, "proc/self/cgroup": "0::/a\n" };
  const withoutUsage = await readWith(t, { ...inCgroup, "sys/fs/cgroup/a/memory.max": "1000\n" });
  assert.deepEqual(withoutUsage, { limitBytes: 1000, freeBytes: null, limitedBy: "container" });

  const unreadable = await readWith(t, { ...inCgroup, "sys/fs/cgroup/a/memory.max/is-a-directory": "" });
  assert.equal(unreadable.freeBytes, null);
});
