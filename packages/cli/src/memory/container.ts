/** What /proc says about this process and the others in its container. */
import { readdirSync, readFileSync } from "node:fs";
import { nullOnError } from "@quorate/platform";

/** True if a member runs under the same memory limit, as it does after `kubectl exec`. */
export function sharesLimitWithMember(): boolean {
  // Without a limit, Node reports 0, undefined, or nearly 2^63 or 2^64.
  const limitBytes = process.constrainedMemory();
  const isLimited = limitBytes > 0 && limitBytes <= Number.MAX_SAFE_INTEGER;
  if (!isLimited) return false;

  const ownCgroups = procFile("self", "cgroup");
  const names = nullOnError(() => readdirSync("/proc")) ?? [];
  const others = names.filter((name) => /^\d+$/.test(name) && Number(name) !== process.pid);
  return others.some((pid) => isMember(pid) && procFile(pid, "cgroup") === ownCgroups);
}

/** Unlike the RSS, this leaves out the program's own file, which the member has in memory already. */
export function residentBytes(): number {
  const sizeKiB = /^RssAnon:\s+(\d+)/m.exec(procFile("self", "status"))?.[1];
  return sizeKiB === undefined ? process.memoryUsage.rss() : 1024 * Number(sizeKiB);
}

/** main.ts sets these process names. */
function isMember(pid: string): boolean {
  const name = procFile(pid, "comm").trim();
  if (name !== "quorate") return name === "etcd";

  const words = procFile(pid, "cmdline").split("\0");
  return words.some((word) => word === "serve" || word.endsWith("/etcd"));
}

/** Returns "" for a process that has exited, or is hidden. */
function procFile(pid: string, name: string): string {
  return nullOnError(() => readFileSync(`/proc/${pid}/${name}`, "utf8")) ?? "";
}
