/** Parses the stored value of a feature flag: the JSON that programs write, and what people type in its place. */
import { editDistance, nullOnError } from "@quorate/platform";
import { type Codec, json, text } from "../keys/codec.ts";

/** The values that a feature flag can have. */
export type FlagValue = boolean | number | string;

/** A percentage rollout of a feature flag. Users outside it get the default. */
export interface Rollout<Value> {
  readonly value: Value;
  /**
   * The percentage of users who get the value, from 0 to 100. Users who have the value keep it as the percentage grows.
   */
  readonly percent: number;
}

/** A valid stored flag. A plain value is a rollout to 100 %. */
export type Setting = Rollout<FlagValue>;

const TRUE = /^(true|on|yes|enabled?|1|t|y)$/i;
const FALSE = /^(false|off|no|disabled?|0|f|n)$/i;
const DECIMAL = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;
/** Text that begins like this is meant as JSON, so a syntax error does not make it a bare string. */
const JSON_START = /^["{[]/;
const PERCENT_SYNONYM = /^(percent(age|s)?|pct|%)$/i;
const PERCENT_RELATED = /percent|pct|^(rollout|ratio|fraction|share)$/i;
const AMOUNT = /^\s*[\d.,]+\s*(%|percent|pct)?\s*$/i;
const BOOLEAN = /^(true|false)$/i;

const JSON_VALUE: Codec<unknown> = json();

/** Returns the codec of a flag with the default `initial`. Its errors never quote the value. */
export function settingCodec(initial: FlagValue, percentMax = 100): Codec<Setting> {
  return {
    encode: JSON_VALUE.encode,
    decode(stored) {
      const typed = text.decode(stored).trim();
      if (typed === "") throw new TypeError("it is empty");
      if (typed === "null") return { value: initial, percent: 100 };

      // The text "false" is truthy.
      const isTextFlag = typeof initial === "string" && !BOOLEAN.test(initial);
      if (isTextFlag && BOOLEAN.test(typed)) throw new TypeError("the flag is a string, so a boolean needs quotes");

      const given = JSON_START.test(typed) ? JSON_VALUE.decode(stored) : typed;
      if (typeof given === "object" && given !== null) return readRollout(given, initial, percentMax);
      return { value: readValue(given, initial), percent: 100 };
    },
  };
}

/** Reads a rollout to more than 100 %. It is invalid, but reaches everyone if no valid value is known, as in release 1.2. */
export function fallbackSetting(initial: FlagValue, stored: Uint8Array): Setting | null {
  return nullOnError(() => settingCodec(initial, Number.POSITIVE_INFINITY).decode(stored));
}

/** Returns `known` if it is valid, or else the newer `fallback` if there is one. */
export function preferValid(known: Setting | null, fallback: Setting | null): Setting | null {
  const isValid = known !== null && known.percent <= 100;
  return isValid ? known : (fallback ?? known);
}

function readRollout(
  given: { readonly value?: unknown; readonly percent?: unknown },
  initial: FlagValue,
  percentMax: number,
): Setting {
  if (given.value === undefined) throw new TypeError('a rollout needs a "value"');

  // Without its percentage, a rollout would reach everyone.
  const isMisspelled = given.percent === undefined && Object.entries(given).some(looksLikePercent);
  if (isMisspelled) throw new TypeError('the percentage of a rollout is named "percent"');

  const percent = readNumber(given.percent ?? 100);
  const limit = typeof given.percent === "number" ? percentMax : 100;
  if (percent === null || percent < 0 || percent > limit) throw new TypeError('"percent" is a number from 0 to 100');
  return { value: readValue(given.value, initial), percent };
}

/** True for a field that is probably meant as "percent". Other fields, such as a comment, are ignored. */
function looksLikePercent([name, value]: readonly [string, unknown]): boolean {
  if (PERCENT_SYNONYM.test(name)) return true;

  const isSimilar = PERCENT_RELATED.test(name) || editDistance(name.slice(0, 64).toLowerCase(), "percent") <= 2;
  const isAmount = readNumber(value) !== null || (typeof value === "string" && AMOUNT.test(value));
  return isSimilar && isAmount;
}

function readValue(given: unknown, initial: FlagValue): FlagValue {
  if (typeof given === typeof initial) return given as FlagValue;
  if (typeof given === "object" || typeof initial === "string") throw new TypeError(`the flag is a ${typeof initial}`);

  if (typeof initial === "boolean") {
    if (TRUE.test(String(given))) return true;
    if (FALSE.test(String(given))) return false;
    throw new TypeError("the flag is true or false, on or off, yes or no");
  }

  const number = readNumber(given);
  if (number === null) throw new TypeError("the flag is a number, such as 20 or 0.5");
  return number;
}

function readNumber(given: unknown): number | null {
  const number = typeof given === "string" && DECIMAL.test(given) ? Number(given) : given;
  return typeof number === "number" && Number.isFinite(number) ? number : null;
}
