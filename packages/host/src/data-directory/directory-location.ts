/** Tells a data directory from a copy of it, by properties that copying the files does not preserve. */
import { realpathSync, statSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { textOrEmpty } from "../system/best-effort.ts";

/** Identifies a data directory and its machine. The strings are only compared for equality. */
export interface Location {
  /** The inode and birth time of `member/`, which change when the directory is copied. */
  readonly directory: string;
  /** The kernel's boot ID and the device number, or "" on systems without a boot ID. */
  readonly mount: string;
  /** The host name, the machine ID and the directory's path. */
  readonly machine: string;
}

/**
 * Returns the properties that identify where a data directory is stored, such as its inode, boot ID and host name.
 * Throws a file system error if the directory has no `member/`.
 */
export function locationOf(dataDirectory: string): Location {
  const path = realpathSync(join(dataDirectory, "member"));
  const { dev, ino, birthtimeNs, ctimeNs } = statSync(path, { bigint: true });
  // Containers and other systems may lack both files, or hide them. The other properties remain.
  const bootId = textOrEmpty("/proc/sys/kernel/random/boot_id").trim();
  return {
    // Without the statx system call, Node reports the ctime as the birth time.
    directory: `${ino} ${birthtimeNs === ctimeNs ? 0 : birthtimeNs}`,
    mount: bootId === "" ? "" : `${bootId} ${dev}`,
    machine: [hostname(), textOrEmpty("/etc/machine-id").trim(), path].join(" "),
  };
}

/** Returns the parts of the location that survive a reboot, as one string. Throws like {@link locationOf}. */
export function fingerprintOf(dataDirectory: string): string {
  const { directory, machine } = locationOf(dataDirectory);
  return `${directory} ${machine}`;
}
