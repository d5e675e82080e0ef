/** Formats sizes, counts and durations for display. */

const SIZES = ["B", "KiB", "MiB", "GiB", "TiB"] as const;

/** Formats a size in bytes: 1536 becomes "1.5 KiB". */
export function sizeText(bytes: number): string {
  let size = bytes;
  let unit = 0;
  while (size >= 1024 && unit < SIZES.length - 1) {
    size /= 1024;
    unit++;
  }
  return `${size >= 100 || unit === 0 ? Math.round(size) : size.toFixed(1)} ${SIZES[unit]}`;
}

/** Formats a count with thousands separators: 1234567 becomes "1,234,567". */
export function countText(count: number): string {
  return Math.round(count).toLocaleString("en");
}

/** Formats a duration that is given in seconds: 90 becomes "1 min 30 s". */
export function durationText(seconds: number): string {
  if (seconds < 1) return `${seconds === 0 ? 0 : (seconds * 1000).toPrecision(2).replace(/\.0$/, "")} ms`;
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
