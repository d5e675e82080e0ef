/** Mutants that inject known bugs into snapshots. */
import type { KnownBug } from "./mutant.ts";

const DATABASE_SET = "member/src/startup/database-set.ts";
const REPLICATION = "raft/src/replication.ts";
const STORAGE = "mvcc/src/storage/revision-storage.ts";

export const SNAPSHOTS: readonly KnownBug[] = [
  {
    id: "SN-01",
    fault: "The log's mark speaks of a received database whose directory's name is not durable.",
    losesData: true,
    edits: [
      {
        file: "mvcc/src/storage/database-directory.ts",
        find: "try {\n    disk.syncDirectory(parentOf(directory));",
        put: "try {",
      },
    ],
  },
  {
    id: "SN-02",
    fault: "A second snapshot is taken while the first is still being opened, and replaces its files.",
    losesData: false,
    edits: [
      { file: "member/src/snapshots/snapshot-installation.ts", find: "if (this.#isInProgress || ", put: "if (" },
      { file: DATABASE_SET, find: "[...this.#directories.values()].includes(directory)", put: "false" },
    ],
  },
  {
    id: "SN-03",
    fault: "Files are rewritten and the manifest is replaced while a snapshot is made of them.",
    losesData: false,
    edits: [
      { file: STORAGE, find: 'const mayReclaim = maintenance?.kind !== "snapshot" && ', put: "const mayReclaim = " },
      { file: STORAGE, find: "|| maintenance !== undefined);", put: '|| maintenance?.kind === "defragmentation");' },
      {
        file: STORAGE,
        find: "this.#reclaim(maintenance ?? null);",
        put: 'this.#reclaim(maintenance?.kind === "defragmentation" ? maintenance : null);',
      },
    ],
  },
  {
    id: "SN-04",
    fault: "A start leaves the files of transfers that broke off.",
    losesData: false,
    edits: [{ file: DATABASE_SET, find: "if (OWN_SNAPSHOT.test(name))", put: "if (false)" }],
  },
  {
    id: "SN-05",
    fault: "A leader gives up the entries behind a snapshot that is still on its way.",
    losesData: false,
    edits: [
      { file: "member/src/peer-manager.ts", find: "let needed = outgoing.heldIndex;", put: "let needed = Infinity;" },
      {
        file: "member/src/peer-manager.ts",
        find: "id === memberId || !recentActive) continue;",
        put: "id === memberId || !recentActive || pendingSnapshot > 0) continue;",
      },
    ],
  },
  {
    id: "SN-06",
    fault: "A leader begins one snapshot after the other for a follower that is dead.",
    losesData: false,
    edits: [
      { file: REPLICATION, find: "if (!to.recentActive) {", put: "if (false) {" },
      { file: REPLICATION, find: "from.appendPaused = true;", put: "" },
    ],
  },
  {
    id: "SN-07",
    outside:
      "The checksum of a transfer is added and checked on its socket, and the simulated network changes no bytes. server/src/peers/peer-handler.test.ts covers it.",
  },
  {
    id: "SN-08",
    outside: "The length precedes the file on a socket. server/src/peers/transport.test.ts covers it.",
  },
  {
    id: "SN-09",
    outside:
      "`snapshot status` is an offline tool. tests/etcd-import-export.test.ts and bbolt/src/corruption.test.ts cover it.",
  },
];
