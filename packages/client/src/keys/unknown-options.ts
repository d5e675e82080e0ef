/**
 * Warns of options that a call does not have. JavaScript has no compiler to notice `{ ifRevison: 9 }`, which would write
 * unconditionally. An error would break the programs that pass such options today.
 */
import { editDistance } from "@quorate/platform";
import { warnOnce } from "../machine/warnings.ts";

/** Every option of a call, so that the compiler notices a new one. An option that is `false` is never suggested. */
export type OptionNames<Options, More extends string = never> = Readonly<Record<keyof Options | More, boolean>>;

/** Warns once for each `call` and unknown name. An option whose value is undefined asks for nothing, and is ignored. */
export function checkOptions(call: string, options: unknown, known: Readonly<Record<string, boolean>>): void {
  if (options === undefined) return;
  if (typeof options !== "object")
    return warnOnce(`${call} ignores a ${typeof options} in place of an object with options.`);
  for (const name in options) {
    if (Object.hasOwn(known, name) || options[name as keyof object] === undefined) continue;
    const distanceOf = (other: string): number => editDistance(name.slice(0, 64).toLowerCase(), other.toLowerCase());
    const [nearest, ...others] = Object.keys(known)
      .filter((other) => known[other])
      .sort((a, b) => distanceOf(a) - distanceOf(b));
    const rest = others.length === 0 ? "" : `; it also has ${others.sort().join(", ")}`;
    warnOnce(`${call} ignores the unknown option ${JSON.stringify(name)}. The nearest is "${nearest}"${rest}.`);
  }
}
