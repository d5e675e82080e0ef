/**
 * Refuses options that a call would ignore. JavaScript has no compiler to notice `{ ifRevison: 9 }`, which would write
 * unconditionally, or `{ revison: 9 }`, which would read another value.
 */
import { editDistance } from "@quorate/platform";

/** Every option of a call, so that the compiler notices a new one. An option that is `false` is never suggested. */
export type OptionNames<Options, More extends string = never> = Readonly<Record<keyof Options | More, boolean>>;

/** Throws TypeError for an option that `call` would ignore. One whose value is undefined asks for nothing. */
export function checkOptions(call: string, options: unknown, known: Readonly<Record<string, boolean>>): void {
  if (options === undefined || options === null) return;
  if (typeof options !== "object") throw new TypeError(`${call} takes an object with options, not a ${typeof options}`);

  for (const name in options) {
    const isIgnored = !Object.hasOwn(known, name) && options[name as keyof object] !== undefined;
    if (isIgnored) throw unknownOption(call, name, known);
  }

  const { lease, ttl } = options as { readonly lease?: unknown; readonly ttl?: unknown };
  const hasLease = (lease ?? 0n) !== 0n;
  if (hasLease && isTtl(ttl)) {
    throw new TypeError(`${call} takes "ttl" or "lease", not both: a lease has a time to live of its own`);
  }
}

/** True if the option `ttl` asks for an expiry. */
export function isTtl(ttl: unknown): boolean {
  return (ttl ?? Number.POSITIVE_INFINITY) !== Number.POSITIVE_INFINITY;
}

function unknownOption(call: string, name: string, known: Readonly<Record<string, boolean>>): TypeError {
  const distanceTo = (other: string): number => editDistance(name.slice(0, 64).toLowerCase(), other.toLowerCase());
  const [nearest, ...others] = Object.keys(known)
    .filter((other) => known[other])
    .sort((a, b) => distanceTo(a) - distanceTo(b));

  const rest = others.length === 0 ? "" : `; it also has ${others.sort().join(", ")}`;
  return new TypeError(`${call} has no option ${JSON.stringify(name)}. The nearest is "${nearest}"${rest}`);
}
