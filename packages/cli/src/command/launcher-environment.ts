/**
 * Restores process state that Node or the shell would lose at startup, so that child processes can inherit that state.
 * The launcher script (build/head.sh) saves the state in environment variables.
 */

/**
 * True if the command was started with SIGHUP ignored, as by `nohup`. Node resets that disposition at startup, and
 * again for every child process.
 */
export const ignoresHangup: boolean = (process.env.QUORATE_NOHUP ?? "") !== "";

/** Returns the program and arguments to spawn, wrapped so that the child ignores SIGHUP if this process does. */
export function withInheritedNohup(program: string, args: readonly string[]): readonly [string, readonly string[]] {
  return ignoresHangup ? ["/bin/sh", ["-c", `trap '' HUP; exec "$0" "$@"`, program, ...args]] : [program, args];
}

/**
 * Restores the environment variables that the shell dropped because their names are not valid shell identifiers. Called
 * once, at startup.
 */
export function restoreDroppedEnvironment(): void {
  const { QUORATE_DROPPED: dropped } = process.env;
  if (dropped === undefined) return;
  delete process.env.QUORATE_DROPPED;
  for (const each of Buffer.from(dropped, "base64").toString().split("\0")) {
    const end = each.indexOf("=");
    if (end > 0) process.env[each.slice(0, end)] ??= each.slice(end + 1);
  }
}
