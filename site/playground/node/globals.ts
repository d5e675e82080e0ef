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
