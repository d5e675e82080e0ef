/**
 * Replaces ctl/ctl.ts in the build, where `quorate ctl` is a separate bundle that is loaded through the compile cache
 * (build/build.js).
 */
import { subscribe } from "node:diagnostics_channel";
import { join } from "node:path";
import { runCompiled } from "./compile-cache.ts";
import type * as start from "./ctl/ctl.ts";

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
