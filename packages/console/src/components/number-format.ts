/** Formats counts and TTLs for display. */

/** Formats a count with thousands separators: 1234567 becomes "1,234,567". */
export function countText(count: number): string {
  return Math.round(count).toLocaleString("en");
}

/** Formats a number of keys: "1 key", "1,234 keys". */
export function keyCountText(count: number): string {
  return count === 1 ? "1 key" : `${countText(count)} keys`;
}

/** Formats a TTL that is given in seconds: 90 becomes "1 min 30 s". */
export function ttlText(seconds: number): string {
  if (seconds < 1) return "0 s";
  const whole = Math.round(seconds);
  const parts: [number, string][] = [
    [Math.floor(whole / 86_400), "d"],
    [Math.floor(whole / 3600) % 24, "h"],
    [Math.floor(whole / 60) % 60, "min"],
    [whole % 60, "s"],
  ];
  const first = parts.findIndex(([amount]) => amount > 0);
  return parts
    .slice(first, first + 2)
    .filter(([amount]) => amount > 0)
    .map(([amount, unit]) => `${amount} ${unit}`)
    .join(" ");
}
