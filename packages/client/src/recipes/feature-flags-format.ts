/** Parses the stored value of a feature flag: the JSON that programs write, and what people type in its place. */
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
const BOOLEAN = /^(true|false)$/i;

const JSON_VALUE: Codec<unknown> = json();

/** Returns the codec of a flag with the default `initial`. Its errors never quote the value. */
export function settingCodec(initial: FlagValue): Codec<Setting> {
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
      if (typeof given === "object" && given !== null) return readRollout(given, initial);
      return { value: readValue(given, initial), percent: 100 };
    },
  };
}

function readRollout(given: { readonly value?: unknown; readonly percent?: unknown }, initial: FlagValue): Setting {
  if (given.value === undefined) throw new TypeError('a rollout needs a "value"');

  const value = readValue(given.value, initial);
  if (Object.keys(given).length === 1) return { value, percent: 100 };

  // Any other field may be meant to narrow the rollout, such as a misspelled percentage or a list of users.
  if (given.percent === undefined) throw new TypeError('a rollout with other fields needs one named "percent"');

  const percent = readNumber(given.percent);
  if (percent === null || percent < 0 || percent > 100) throw new TypeError('"percent" is a number from 0 to 100');
  return { value, percent };
}

function readValue(given: unknown, initial: FlagValue): FlagValue {
  if (typeof given === typeof initial && typeof given !== "number") return given as FlagValue;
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
