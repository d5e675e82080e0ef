/**
 * What a start through the shell's lines at the head of the command (build/head.sh) tells by variables, because it would get lost on the
 * way from whoever started the command to the programs that the command starts.
 */

/**
 * SIGHUP comes when a terminal closes, and `nohup` has a program ignore it. Node resets that before it runs any program, and again for
 * each that it starts.
 */
export const ignoresHangup: boolean = (process.env.QUORATE_NOHUP ?? "") !== "";

/** What to spawn instead of a program, so that it ignores SIGHUP if this process does. */
export function withInheritedNohup(program: string, args: readonly string[]): readonly [string, readonly string[]] {
  return ignoresHangup ? ["/bin/sh", ["-c", `trap '' HUP; exec "$0" "$@"`, program, ...args]] : [program, args];
}

/** Brings back the variables that the shell has dropped, for their names. Called once, at the start. */
export function restoreDroppedEnvironment(): void {
  const { QUORATE_DROPPED: dropped } = process.env;
  if (dropped === undefined) return;
  delete process.env.QUORATE_DROPPED;
  for (const each of Buffer.from(dropped, "base64").toString().split("\0")) {
    const end = each.indexOf("=");
    if (end > 0) process.env[each.slice(0, end)] ??= each.slice(end + 1);
  }
}
