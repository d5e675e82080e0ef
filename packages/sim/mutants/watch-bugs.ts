/** Mutants that inject known bugs into watches. */
import type { Edit, KnownBug } from "./mutant.ts";

const HUB = "mvcc/src/watch/watch-hub.ts";
const WATCHER_REGISTRY = "mvcc/src/watch/watcher-registry.ts";

const MAY_MOVE_BACK: Edit = {
  file: WATCHER_REGISTRY,
  find: 'assert(watcher.state === "synced" && next >= watcher.next, "positions never move back");',
  put: "",
};
const MAY_REPEAT: Edit = {
  file: WATCHER_REGISTRY,
  find: 'assert(events.firstRevision > watcher.deliveredRevision, "a watcher gets nothing twice");',
  put: "",
};
const MAY_COME_EARLY: Edit = {
  file: WATCHER_REGISTRY,
  find: 'assert(events.firstRevision >= watcher.startRevision, "a watcher gets nothing from before its start");',
  put: "",
};

export const WATCHES: readonly KnownBug[] = [
  {
    id: "WT-01",
    fault: "A watcher whose next revision was compacted silently continues from the current revision.",
    losesData: false,
    edits: [
      {
        file: "mvcc/src/watch/unsynced-replay.ts",
        find: "registry.compacted(watcher);\n          stream.sink.compacted(watcher, compactRevision);",
        put: "watcher.next = revision + 1;\n          registry.sync(watcher);",
      },
    ],
  },
  {
    id: "WT-02",
    fault: "After a snapshot, a watcher restarts from its start revision.",
    losesData: false,
    edits: [
      { file: HUB, find: "Math.max(watcher.next, next)", put: "watcher.startRevision || next" },
      MAY_MOVE_BACK,
      MAY_REPEAT,
    ],
  },
  {
    id: "WT-03",
    fault: "A snapshot moves a watcher of a future revision back to the member's old revision.",
    losesData: false,
    edits: [{ file: HUB, find: "Math.max(watcher.next, next)", put: "next" }, MAY_MOVE_BACK, MAY_COME_EARLY],
  },
  {
    id: "WT-05",
    fault: "A progress notification is sent although a watcher on the stream is still unsynced.",
    losesData: false,
    edits: [{ file: HUB, find: " || unsynced.length > 0", put: "" }],
  },
  {
    id: "WT-07",
    fault: "A watcher whose stream is full resumes at the last delivered revision instead of the next one.",
    losesData: false,
    edits: [
      {
        file: "mvcc/src/watch/synced-delivery.ts",
        find: "Math.max(watcher.next, this.settled + 1)",
        put: "Math.max(watcher.next - 1, watcher.startRevision)",
      },
      MAY_MOVE_BACK,
      MAY_REPEAT,
      MAY_COME_EARLY,
    ],
  },
  {
    id: "WT-08",
    fault: "The fragments of a revision are not marked as fragments.",
    losesData: false,
    edits: [{ file: "member/src/services/watch/watch.ts", find: "i < ends.length - 1", put: "false" }],
  },
  {
    id: "WT-09",
    fault: "After a snapshot, the synced watchers are neither in the synced nor in the unsynced set.",
    losesData: false,
    edits: [
      {
        file: HUB,
        find: "this.#registry.markUnsynced(watcher, Math.max(watcher.next, next));",
        put: "this.#registry.compacted(watcher);",
      },
    ],
  },
  {
    id: "WT-10",
    fault: "A watch from the compacted revision misses the deletes at that revision.",
    losesData: false,
    edits: [
      {
        file: "member/src/state-machine/corruption-tracker.ts",
        find: "store.changesFrom(revision, visitor, sub);",
        put: "const visit = (...record) => (record[2] && record[0] === store.compactRevision) || visitor.visit(...record);\n          store.changesFrom(revision, { visit }, sub);",
      },
    ],
  },
  {
    id: "WT-19",
    fault: "prev_kv is missing for the events just after the compacted revision.",
    losesData: false,
    edits: [
      {
        file: "mvcc/src/store/store.ts",
        find: "revision - 1 < state.compactRevision",
        put: "revision - 1 <= state.compactRevision",
      },
    ],
  },
];
