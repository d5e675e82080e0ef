/** Formats a Unix time (ms) as ISO 8601 in UTC. */
export function timeText(timeMs: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: it formats a time that is given, and reads no clock.
  return new Date(timeMs).toISOString();
}
