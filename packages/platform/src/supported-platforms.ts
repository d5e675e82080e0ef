/** A member relies on fsync of directories, on signals and on renaming open files, none of which Node has on Windows. */

/**
 * The error that every way of starting a member reports on Windows, before anything is written. build/platform.js has
 * the same text.
 */
export const NOT_ON_WINDOWS =
  "a member does not run on Windows: run it on Linux, in WSL 2 or in a container. The client and quorate ctl work here";
