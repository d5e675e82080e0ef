/** Chooses the settings for a new member, among those that members report (host/src/config/shared-settings.ts). */
import { backupFlags } from "./backup-reports.ts";
import { backupSettingsOf, type ReportedMember } from "./report.ts";
import { flagsText, type SharedSettings } from "./shell-quoting.ts";

type Reporter = Pick<ReportedMember, "isLearner" | "report">;

/** The default quota of etcd. */
const ETCD_DEFAULT_QUOTA_BYTES = 2 * 1024 ** 3;

/**
 * Returns the flags that a new member needs to run like the others, in the format of {@link backupFlags}. An observer
 * needs the same, but makes no backups.
 */
export function newMemberFlags(members: readonly Reporter[], omitsBackups = false): string {
  const reports = members.flatMap(({ isLearner, report }) => (isLearner || report === null ? [] : report));
  const countOf = (settings: SharedSettings): number => Object.values(settings).filter((each) => each !== null).length;
  // Some settings are valid only together, so all come from one voter. A voter that has lost settings has fewer.
  const [fullest] = reports
    .map(({ settings, quotaBytes }): SharedSettings => {
      const isDefault = quotaBytes === 0 || quotaBytes === ETCD_DEFAULT_QUOTA_BYTES;
      return settings?.forRoot ?? { "quota-backend-bytes": isDefault ? null : String(quotaBytes) };
    })
    .sort((a, b) => countOf(b) - countOf(a));
  return flagsText(fullest ?? {}) + (omitsBackups ? "" : backupFlags(backupSettingsOf(reports)));
}

/** Returns a warning if {@link newMemberFlags} may be incomplete, and otherwise nothing. */
export function unknownSettingsWarnings(members: readonly Reporter[]): string[] {
  if (members.some(({ isLearner, report }) => !isLearner && report?.settings?.forRoot !== undefined)) return [];
  return ["Add the members' other settings to the printed command: they report them only to root."];
}
