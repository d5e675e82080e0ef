/** Warns of a program's likely mistake through Node's warnings, which `process.on("warning")` receives and stderr shows. */

/** Like the warnings themselves, this belongs to the process, and not to one client. */
const emitted = new Set<string>();

/** Emits a constant text once. `node --trace-warnings` shows the call. */
export function warnOnce(text: string): void {
  if (emitted.has(text)) return;
  emitted.add(text);
  warn(text);
}

/** Emits a warning each time, for a mistake that is new each time. */
export function warn(text: string): void {
  process.emitWarning(text, "QuorateWarning");
}
