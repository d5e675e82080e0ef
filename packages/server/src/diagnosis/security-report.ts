/** Reads the state that the checks of insecure-settings.ts need, and reports or logs their result. */

import { statSync } from "node:fs";
import type { SecurityReport } from "@quorate/health";
import type { Config } from "@quorate/host/config/config";
import { secretFlagsIn } from "@quorate/host/config/secret-redaction";
import { debuggerAddress } from "@quorate/host/system/process-hardening";
import type { MemberView } from "@quorate/member";
import { type Log, nullOnError } from "@quorate/platform";
import { insecureSettingsOf, listensOnlyLocally, type SecurityState } from "./insecure-settings.ts";

type CheckedMember = Pick<MemberView, "isObserver" | "state" | "upstream">;

/** The settings that do harm even on a developer's machine, where no other machine can connect. */
const ALWAYS_WARNED: ReadonlySet<string> = new Set(["cors-wildcard", "host-wildcard", "no-fsync"]);

/** Returns the member's current insecure settings, for its health report. */
export function securityReportOf(config: Config, member: CheckedMember): SecurityReport {
  return { forRoot: { insecureSettings: insecureSettingsOf(config, stateOf(member)) } };
}

/**
 * Logs one line for each insecure setting. Call it when the member has caught up, because only then does it know whether
 * authentication is on. The lines are warnings, except on a member that listens only on its own machine.
 */
export function logInsecureSettings(config: Config, member: CheckedMember, log: Log): void {
  const state = stateOf(member);
  const isLocal = listensOnlyLocally(config, state);
  for (const { id, risk, remedy } of insecureSettingsOf(config, state)) {
    log[isLocal && !ALWAYS_WARNED.has(id) ? "info" : "warn"]("insecure setting", { id, risk, remedy });
  }
}

function stateOf(member: CheckedMember): SecurityState {
  return {
    isAuthEnabled: member.state.auth.isEnabled,
    isObserver: member.isObserver,
    hasPeerPort: member.upstream === null,
    isDebuggerOpen: debuggerAddress() !== undefined,
    secretArguments: secretFlagsIn(process.argv.slice(2)),
    environment: process.env,
    // A directory above the file may not be searchable, or the volume may have failed. Other code reports both.
    modeOf: (path) => nullOnError(() => statSync(path, { throwIfNoEntry: false })?.mode) ?? null,
  };
}
