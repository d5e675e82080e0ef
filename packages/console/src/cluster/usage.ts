/** Formats a member's space usage against its limits, for the member card and the dialog that disarms an alarm. */

import type { SelfReport } from "@quorate/health";
import { sizeText } from "@quorate/platform/formats";

export function usageText({ databaseBytesInUse, quotaBytes, space }: SelfReport): string {
  const text = (bytes: number, limitBytes: number): string =>
    limitBytes > 0 ? `${sizeText(bytes)} of ${sizeText(limitBytes)}` : sizeText(bytes);
  if (space === undefined) return `${text(databaseBytesInUse, quotaBytes)} in use`;
  return `${text(space.liveBytes, quotaBytes)} live, ${text(space.historyBytes, space.historyLimitBytes)} history`;
}
