/**
 * Binds functions of the C library through `node:ffi`, for what Node has no API for. Some builds of Node lack that module,
 * as does Bun, and Node's permission model may forbid it. So each caller says what happens without it.
 *
 * cli/src/main.ts imports this file before it checks Node's version, so it uses no syntax that Node 20 lacks.
 */
import type { FunctionDefinitions, WrappedFunctionsFromDefinitions } from "node:ffi";
import { withoutExperimentalWarning } from "./node-warnings.ts";

function ffi(): typeof import("node:ffi") {
  const module = withoutExperimentalWarning(() => process.getBuiltinModule("node:ffi"));
  if (module === undefined) throw new Error("this build of Node lacks the module node:ffi");
  return module;
}

/** Returns the functions with these names and signatures. Throws if there is no FFI, or the C library lacks one of them. */
export function libc<const Definitions extends FunctionDefinitions>(
  definitions: Definitions,
): WrappedFunctionsFromDefinitions<Definitions> {
  return ffi().dlopen(null, definitions).functions;
}

/**
 * Returns a function that makes an Error of this thread's `errno`, with the system's message. Call that one directly
 * after the call that has failed. Linux only. Throws like {@link libc}.
 */
export function errnoReader(): () => NodeJS.ErrnoException {
  const { getInt32 } = ffi();
  const address = libc({ __errno_location: { return: "pointer" } }).__errno_location();
  const messages = process.getBuiltinModule("node:util").getSystemErrorMap();

  return () => {
    const errno = getInt32(address);
    return Object.assign(new Error(messages.get(-errno)?.[1] ?? `error ${errno}`), { errno });
  };
}
