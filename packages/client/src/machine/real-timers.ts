/**
 * Node's real timers, even if a test has installed fake ones (Sinon, Vitest, Jest). Responses arrive and leases expire
 * in real time, so the client must not run on a test's clock.
 */
type Timers = typeof import("node:timers");
type Name = "setTimeout" | "clearTimeout" | "setInterval" | "setImmediate";

const { setTimeout, clearTimeout, setInterval, setImmediate } = process.getBuiltinModule("node:timers");

/** Node's timer functions, captured when this module is loaded, which is usually before a test installs fake timers. */
export const REAL_TIMERS: Pick<Timers, Name> = {
  setTimeout: real("setTimeout", setTimeout),
  clearTimeout: real("clearTimeout", clearTimeout),
  setInterval: real("setInterval", setInterval),
  setImmediate: real("setImmediate", setImmediate),
};

/**
 * Unwraps fake timers that were installed before this module was loaded. Sinon, Vitest and Jest keep the original in
 * `clock._NAME`.
 */
function real<Function extends object>(name: Name, found: Function): Function {
  const { clock } = found as { readonly clock?: Readonly<Record<string, Function | undefined>> };
  const replaced = clock?.[`_${name}`];
  return replaced === undefined ? found : real(name, replaced);
}

/**
 * The real wall-clock time in milliseconds, for checks that a mocked date must not affect, such as certificate
 * validity.
 */
export const realWallMs: () => number = Date.now;
