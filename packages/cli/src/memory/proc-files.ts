/** What Linux's /proc says about this process and the others that it can see. */
const { readdirSync, readFileSync } = process.getBuiltinModule("node:fs");

/** True if a member runs in this container or on this machine. */
export function isBesideMember(): boolean {
  return readdirSync("/proc").some((name) => /^\d+$/.test(name) && Number(name) !== process.pid && isMember(name));
}

/** Unlike the RSS, this leaves out the program's own file, which the member has in memory already. */
export function residentBytes(): number {
  return statusBytes(/^RssAnon:\s+(\d+)/m);
}

/** The private, writable mappings, whether or not they are resident. RLIMIT_DATA limits these. */
export function dataBytes(): number {
  return statusBytes(/^VmData:\s+(\d+)/m);
}

/** Returns "" for a process that has exited, or is hidden. */
export function procFile(pid: string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "utf8");
  } catch {
    return "";
  }
}

/** Returns 0 if the field could not be read. */
function statusBytes(field: RegExp): number {
  return 1024 * Number(field.exec(procFile("self", "status"))?.[1] ?? 0);
}

/** main.ts sets these process names. */
function isMember(pid: string): boolean {
  const name = procFile(pid, "comm").trim();
  if (name !== "quorate") return name === "etcd";

  const words = procFile(pid, "cmdline").split("\0");
  return words.some((word) => word === "serve" || word.endsWith("/etcd"));
}
