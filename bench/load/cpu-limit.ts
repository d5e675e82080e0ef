/** A container's CPU limit, in a real cgroup. It needs root. */
import { existsSync, mkdtempSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const V1_ROOT = "/sys/fs/cgroup/cpu";
const V2_ROOT = "/sys/fs/cgroup";
/** The kernel's default period. */
const PERIOD_MICROS = 100_000;

/** Gives the process's threads together `cores` of CPU time, until the result is disposed. */
export function limitCpu(pid: number, cores: number): Disposable {
  const isV1 = existsSync(join(V1_ROOT, "cpu.cfs_quota_us"));
  const root = isV1 ? V1_ROOT : V2_ROOT;
  const group = mkdtempSync(join(root, "quorate-"));
  writeFileSync(join(group, isV1 ? "cpu.cfs_quota_us" : "cpu.max"), `${Math.round(cores * PERIOD_MICROS)}`);
  writeFileSync(join(group, "cgroup.procs"), `${pid}`);

  return {
    [Symbol.dispose]() {
      writeFileSync(join(root, "cgroup.procs"), `${pid}`);
      rmdirSync(group);
    },
  };
}
