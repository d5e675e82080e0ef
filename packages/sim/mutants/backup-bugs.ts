/** Bugs in the choice of backups, as release 1.2.0 had them. */
import type { KnownBug } from "./mutant.ts";

const CATALOG = "backups/src/catalog";

export const BACKUP_BUGS: readonly KnownBug[] = [
  {
    id: "backup-of-rehearsal",
    fault:
      "A restore takes the backups of a rehearsed restore for the cluster's, because they are later and have higher revisions.",
    losesData: true,
    needsBackups: true,
    edits: [
      {
        file: `${CATALOG}/history-choice.ts`,
        find: "const own = chooseOwn(catalog, cluster, moment);",
        put: `const own = chooseOwn(catalog, cluster, moment);
          const end = catalog.own?.end;
          const later = end?.revision && histories.find(({ backups: [first] }) => first.timeMs > end.timeMs && first.revision > end.revision + 5e8);
          if (later && hasBegunBy(later, moment)) return choice(later, "files");`,
      },
    ],
  },
  {
    id: "backup-directory-is-all",
    fault: "A restore takes the end of one machine's directory for the end of the backups, whatever the members say.",
    losesData: true,
    needsBackups: true,
    edits: [{ file: `${CATALOG}/restore-plan.ts`, find: " || concernsCluster(catalog, chosen)", put: "" }],
  },
  {
    id: "backup-increments-unmentioned",
    fault: "The plan of a recovery does not mention that increments reach further than its copy.",
    losesData: true,
    needsBackups: true,
    edits: [
      {
        file: `${CATALOG}/newer-states.ts`,
        find: "if (history.end.revision <= revision) continue;",
        put: "if (history.backups.every((backup) => backup.revision <= revision)) continue;",
      },
    ],
  },
  {
    id: "backup-unreadable-is-empty",
    fault: "A destination that cannot be listed counts as empty.",
    losesData: false,
    needsBackups: true,
    edits: [{ file: `${CATALOG}/catalog.ts`, find: "unreadableAmong(sources, cluster);", put: "[];" }],
  },
];
