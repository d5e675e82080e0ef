/**
 * Loads the code of `quorate ctl` in the built program, where that code is a separate bundle with a V8 compile cache.
 * The build (build/build.js) substitutes this file for ctl/ctl.ts.
 */
import type * as start from "./commands/ctl/ctl.ts";
import { runCompiled } from "./compile-cache.ts";

// Importing them would take longer.
const { subscribe } = process.getBuiltinModule("node:diagnostics_channel");
const { join } = process.getBuiltinModule("node:path");

/** The file name of the `ctl` bundle, which is in the same directory. build.js substitutes the value. */
declare const CTL_FILE: string;

const ctl = runCompiled<typeof start>(join(import.meta.dirname, CTL_FILE), join(import.meta.dirname, ".."));

export async function startCtl(...typed: Parameters<typeof start.startCtl>): Promise<number> {
  let hasConnected = false;
  subscribe("net.client.socket", () => {
    hasConnected = true;
  });
  const exitCode = await ctl.exports.startCtl(...typed);
  // Save the compile cache only after a successful request, which compiles nearly all the code that other commands
  // need. Printing help would compile too little of that code.
  if (hasConnected && exitCode === 0) ctl.saveCache();
  return exitCode;
}
