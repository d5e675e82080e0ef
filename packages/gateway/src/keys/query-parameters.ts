/**
 * Parses query parameters. Unknown parameters are rejected, because ignoring a misspelled one would change what the
 * request does.
 */

import { BadRequest } from "./error-responses.ts";
import { bytesOf, type KeyRequest } from "./key-request.ts";

/** Throws BadRequest for parameters that are not in `known`, and for duplicate parameters. */
export function checkParameters(parameters: URLSearchParams, known: readonly string[]): void {
  const hint = `known here: ${known.join(", ") || "none"}`;
  for (const name of new Set(parameters.keys())) {
    if (!known.includes(name)) throw new BadRequest(`unknown parameter ${JSON.stringify(name.slice(0, 50))}`, hint);
    if (parameters.getAll(name).length > 1) throw new BadRequest(`the parameter ${name} is given twice`);
  }
}

/**
 * Parses a revision parameter, which must be a positive integer. Returns undefined if it is missing. Throws BadRequest.
 */
export function revisionOf(parameters: URLSearchParams, name: string = "revision"): number | undefined {
  const text = parameters.get(name);
  if (text === null) return undefined;
  const revision = /^\d+$/.test(text) ? Number(text) : Number.NaN;
  if (revision > 0 && Number.isSafeInteger(revision)) return revision;
  throw new BadRequest(`${name} is a whole number above zero, as in ?${name}=12`);
}

/**
 * True if the boolean parameter `name` is present. Throws BadRequest if it has a value, because ?name=false would
 * otherwise count as true.
 */
export function isGiven(parameters: URLSearchParams, name: string): boolean {
  const text = parameters.get(name);
  if (text !== null && text !== "") throw new BadRequest(`${name} takes no value`, `write ?${name}, or leave it out`);
  return text !== null;
}

/**
 * Returns the raw bytes of a parameter that holds a key or part of one, as in `after=a%FF`, or null if it is missing.
 * URLSearchParams would replace invalid UTF-8. `name` must consist of plain letters. As in form encoding, "+" means a
 * space.
 */
export function bytesGiven({ exchange }: KeyRequest, name: string): Buffer | null {
  const { target } = exchange.request;
  const parts = target.slice(target.indexOf("?") + 1).split("&");
  const part = parts.find((each) => each.startsWith(`${name}=`));
  if (part === undefined) return null;
  try {
    return bytesOf(part.slice(name.length + 1).replaceAll("+", " "));
  } catch {
    throw new BadRequest(`a "%" in ${name} is followed by two hexadecimal digits`);
  }
}

/** Parses the `limit` parameter, an integer from 1 to `max`. Returns null if it is missing. Throws BadRequest. */
export function limitOf(parameters: URLSearchParams, max: number): number | null {
  const text = parameters.get("limit");
  if (text === null) return null;
  const limit = /^\d{1,9}$/.test(text) ? Number(text) : 0;
  if (limit >= 1 && limit <= max) return limit;
  throw new BadRequest(`limit is a whole number from 1 to ${max}`);
}

const SECONDS: Readonly<Record<string, number>> = { d: 86_400, h: 3600, m: 60, s: 1 };

/**
 * Parses a duration such as 30, 30s, 5m, 1h30m or 7d into seconds, at least 1. `name` is the parameter's name for the
 * error message. Throws BadRequest.
 */
export function secondsOf(text: string, name: string): number {
  const parts = /^\d+$/.test(text) ? `${text}s` : text;
  const match = /^(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?$/.exec(parts);
  let seconds = 0;
  for (const [i, unit] of ["d", "h", "m", "s"].entries()) seconds += Number(match?.[i + 1] ?? 0) * SECONDS[unit]!;
  if (seconds > 0 && Number.isSafeInteger(seconds)) return seconds;
  throw new BadRequest(`${name} is a time of at least one second`, "write it like 30s, 5m, 1h30m or 7d");
}
