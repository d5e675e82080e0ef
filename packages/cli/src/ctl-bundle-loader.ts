/** Takes the place of ctl/ctl.ts in the compiled command, where `quorate ctl` is a file whose code is kept (build/build.js). */
import { subscribe } from "node:diagnostics_channel";
import { join } from "node:path";
import { runCompiled } from "./compile-cache.ts";
import type * as start from "./ctl/ctl.ts";

/** The name of that file beside this one, which build.js puts here. */
declare const CTL_FILE: string;

const ctl = runCompiled<typeof start>(join(import.meta.dirname, CTL_FILE), join(import.meta.dirname, ".."));

export async function startCtl(...typed: Parameters<typeof start.startCtl>): Promise<number> {
  let hasConnected = false;
  subscribe("net.client.socket", () => {
    hasConnected = true;
  });
  const exitCode = await ctl.exports.startCtl(...typed);
  // A command that a member has answered has called nearly all that others will. One that has shown its help has not.
  if (hasConnected && exitCode === 0) ctl.saveCache();
  return exitCode;
}
