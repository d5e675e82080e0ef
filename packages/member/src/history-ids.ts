/** The two parts of a history's name (api/src/history-name.ts), as members and observers exchange them. */
import { historyName } from "@quorate/api";
import { idText } from "@quorate/membership";

/** A part is 0 while it is unknown. */
export interface HistoryIds {
  readonly historyId: bigint;
  readonly historyNonce: bigint;
}

export function nameHistory(ids: HistoryIds | undefined): string {
  const formatPart = (part = 0n): string => (part === 0n ? "" : idText(part));
  return historyName({ historyId: formatPart(ids?.historyId), nonce: formatPart(ids?.historyNonce) });
}
