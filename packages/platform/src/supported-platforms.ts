/**
 * Rejects running a member on an outdated Node, or on Windows. A member relies on fsync of directories, on signals and
 * on renaming open files. Node supports none of these on Windows.
 */

/**
 * The error message for an attempt to start a member on Windows. Every way of starting a member reports it before
 * anything is written. build/platform.js has the same text.
 */
export const NOT_ON_WINDOWS =
  "a member does not run on Windows: run it on Linux, in WSL 2 or in a container. The client and quorate ctl work here";

/**
 * Returns the error message for starting a member on this version of Node, such as "24.21.0", or null if it is new
 * enough. cli/src/main.ts and build/node-version.js have the same rule.
 */
export function outdatedNodeReason(version: string): string | null {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  // 26.9 is the first release with node:ffi.
  const isOutdated = major < 26 || (major === 26 && minor < 9);
  return isOutdated ? `a member needs Node 26.9 or newer; this is v${version}` : null;
}
