/**
 * Parses maintenance windows such as `02:00-04:00` or `Sat 22:00-06:00, Sun 22:00-06:00`, in local time. A window may
 * span midnight; its weekday is the day on which it starts.
 */
const DAYS = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const TIME = "([01]?\\d|2[0-4]):([0-5]\\d)(?::([0-5]\\d))?";
const WINDOW = new RegExp(`^(?:([a-z]{3})[a-z]*\\s+)?${TIME}\\s*[-–]\\s*${TIME}$`, "i");
const DAY_SECONDS = 24 * 60 * 60;

/** True if any window is open at `time`, or if there are no windows. Throws if a window is malformed. */
export function isOpen(windows: string | undefined, time: Date): boolean {
  const wanted = (windows ?? "").split(/[,\n]/).map((window) => window.trim());
  const all = wanted.filter((window) => window !== "");
  return all.length === 0 || all.some((window) => isWithin(window, time));
}

function isWithin(window: string, time: Date): boolean {
  const parts = WINDOW.exec(window);
  const day = parts?.[1] === undefined ? undefined : DAYS.indexOf(parts[1].toLowerCase());
  if (parts === null || day === -1)
    throw new Error(`"${window}" is no maintenance window; write it as "Sat 02:00-04:00"`);
  const begin = secondsOf(parts.slice(2, 5));
  const end = secondsOf(parts.slice(5, 8));
  const seconds = secondsOf([time.getHours(), time.getMinutes(), time.getSeconds()]);
  const sinceBegin = (seconds - begin + DAY_SECONDS) % DAY_SECONDS;
  const length = (end - begin + DAY_SECONDS) % DAY_SECONDS || DAY_SECONDS;
  const dayOfBegin = seconds < begin ? (time.getDay() + 6) % 7 : time.getDay();
  return sinceBegin < length && (day === undefined || day === dayOfBegin);
}

function secondsOf([hours, minutes, seconds]: readonly (string | number | undefined)[]): number {
  return (Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds ?? 0);
}
