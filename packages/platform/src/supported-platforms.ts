/**
 * Rejects running a member on Windows. A member relies on fsync of directories, on signals and on renaming open files.
 * Node supports none of these on Windows.
 */

/**
 * The error message for an attempt to start a member on Windows. Every way of starting a member reports it before
 * anything is written. build/platform.js has the same text.
 */
export const NOT_ON_WINDOWS =
  "a member does not run on Windows: run it on Linux, in WSL 2 or in a container. The client and quorate ctl work here";
