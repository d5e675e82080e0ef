/** The bundler puts these in place of the globals of the same names, everywhere in the worker. */
export { Buffer } from "./buffer.ts";
export * as process from "./process.ts";
export {
  clearTimeout,
  clearTimeout as clearInterval,
  performance,
  setInterval,
  setTimeout,
  simulatedWallMs,
} from "./timers.ts";

// Safari lacks this symbol. The bundler's translation of `using` looks for the registered one.
(Symbol as { dispose?: symbol }).dispose ??= Symbol.for("Symbol.dispose");
