/** Mutants that inject known bugs into snapshots. */
import type { KnownBug } from "./mutant.ts";

const DATABASE_SET = "member/src/startup/database-set.ts";
const REPLICATION = "raft/src/replication.ts";
const STORAGE = "mvcc/src/storage/revision-storage.ts";

export const SNAPSHOTS: readonly KnownBug[] = [
  {
    id: "SN-01",
    fault: "The WAL's snapshot marker refers to a received database whose directory entry is not durable.",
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
    id: "unopened-database-kept",
    fault: "A received database that cannot be read after it was built stays on the disk, once for each attempt.",
    losesData: false,
    found: "402:10s",
    edits: [{ file: STORAGE, find: "nullOnError(() => removeDirectory(platform.disk, directory));", put: "" }],
  },
  {
    id: "SN-02",
    fault: "A second snapshot is accepted while the first is still being opened, and replaces its files.",
    losesData: false,
    edits: [
      { file: "member/src/snapshots/snapshot-installation.ts", find: "if (this.#isInProgress || ", put: "if (" },
      { file: DATABASE_SET, find: "[...this.#directories.values()].includes(directory)", put: "false" },
    ],
  },
  {
    id: "SN-03",
    fault: "Files are rewritten and the manifest is replaced while a snapshot is being created from them.",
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
    fault: "Startup does not delete the files of interrupted transfers.",
    losesData: false,
    edits: [{ file: DATABASE_SET, find: "if (OWN_SNAPSHOT.test(name))", put: "if (false)" }],
  },
  {
    id: "SN-05",
    fault: "A leader compacts the entries that follow a snapshot that is still in transit.",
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
    fault: "A leader starts one snapshot transfer after another for a dead follower.",
    losesData: false,
    edits: [
      { file: REPLICATION, find: "if (!to.recentActive) {", put: "if (false) {" },
      { file: REPLICATION, find: "from.appendPaused = true;", put: "" },
    ],
  },
  {
    id: "SN-07",
    outside:
      "A transfer's checksum is added and verified at the socket, and the simulated network corrupts no bytes. server/src/peers/peer-handler.test.ts covers it.",
  },
  {
    id: "SN-08",
    outside: "The length prefix of a file exists only on real sockets. server/src/peers/transport.test.ts covers it.",
  },
  {
    id: "SN-14",
    outside: "No simulated client calls `Hash`. member/src/services/kv/replaced-store.test.ts covers it.",
  },
  {
    id: "SN-09",
    outside:
      "`snapshot status` is an offline tool. tests/etcd-import-export.test.ts and bbolt/src/corruption.test.ts cover it.",
  },
];
