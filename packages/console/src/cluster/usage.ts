/** Says what counts against a member's limits of space, for its card and for the question before an alarm is disarmed. */
import type { SelfReport } from "@quorate/health";
import { sizeText } from "../components/number-format.ts";

export function usageText({ databaseBytesInUse, quotaBytes, space }: SelfReport): string {
  const text = (bytes: number, limitBytes: number): string =>
    limitBytes > 0 ? `${sizeText(bytes)} of ${sizeText(limitBytes)}` : sizeText(bytes);
  if (space === undefined) return `${text(databaseBytesInUse, quotaBytes)} in use`;
  return `${text(space.liveBytes, quotaBytes)} live, ${text(space.historyBytes, space.historyLimitBytes)} history`;
}
