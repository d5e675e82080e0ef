/** Draws the main paths of the supervisor's state machine (packages/lifecycle/src/supervisor/state-machine.ts). */
import { arrow, box, type Color, horizontal, svg, text, vertical } from "./svg.ts";

interface Interruption {
  /** Why the member stops serving. */
  readonly cause: string;
  readonly action: string;
  readonly detail: string;
  /** The label of the arrow back to the start; null if the process exits. */
  readonly onward: string | null;
  readonly color: Color;
}

const INTERRUPTIONS: readonly Interruption[] = [
  {
    cause: "the cluster is rescued or restored\nwith this member",
    action: "Switch to the new cluster",
    detail: "adopt staged data, or join it empty",
    onward: "done",
    color: "blue",
  },
  {
    cause: "the database is corrupt",
    action: "Repair",
    detail: "fetch a healthy member's database",
    onward: "repaired",
    color: "amber",
  },
  {
    cause: "the WAL was rolled back,\nor the member is a clone",
    action: "Rejoin as a new member",
    detail: "waits while the others have no leader",
    onward: "admitted",
    color: "amber",
  },
  {
    cause: "it has committed writes\nthat the leader lacks",
    action: "Diverged: wait for an operator",
    detail: "rejoins after a merge or its removal",
    onward: "released",
    color: "red",
  },
  {
    cause: "it is removed, or left out\nof a rescue or restore",
    action: "Exit",
    detail: "the next start tries to rejoin",
    onward: null,
    color: "gray",
  },
];

export function lifecycleDiagram(): string {
  const title = "A member inspects its data directory, opens it and serves, until it repairs, rejoins, waits or exits.";
  return svg({ title, width: 880, height: 640 }, [
    text([50, 80], "start"),
    horizontal(75, 72, 118, "gray"),
    box(
      [250, 75],
      [260, 66],
      "blue",
      "Inspect the data directory",
      "adopt staged data, convert etcd's files,\nor resume an unfinished recovery",
    ),
    horizontal(75, 380, 458, "gray"),
    box(
      [600, 75],
      [280, 66],
      "blue",
      "Open",
      "bootstrap, join, or replay the WAL;\nif files are corrupt, repair or rejoin",
    ),
    arrow(
      [
        [600, 108],
        [600, 155],
        [222, 155],
      ],
      "gray",
    ),
    box([130, 155], [180, 48], "green", "Serve", "until stopped, or until:"),
    vertical(130, 179, rowY(INTERRUPTIONS.length - 1), "gray", { heads: "none" }),
    ...INTERRUPTIONS.flatMap(({ cause, action, detail, onward, color }, index) => {
      const y = rowY(index);
      return [
        horizontal(y, 130, 458, "gray"),
        text([144, y + 8 - 16 * cause.split("\n").length], cause, { anchor: "start" }),
        box([600, y], [280, 48], color, action, detail),
        ...(onward === null ? [] : [horizontal(y, 740, 850, "gray"), text([792, y - 8], onward)]),
      ];
    }),
    vertical(600, rowY(1) + 24, rowY(2) - 25, "amber"),
    text([610, rowY(1) + 44], "not possible", { anchor: "start", color: "amber" }),
    arrow(
      [
        [850, rowY(3)],
        [850, 18],
        [250, 18],
        [250, 41],
      ],
      "gray",
    ),
    text(
      [440, 598],
      "A member that must rejoin and is not admitted exits.\nAn observer has no data that the voters lack, so it resyncs where a voter would repair or rejoin.",
      { color: "gray" },
    ),
  ]);
}

function rowY(index: number): number {
  return 232 + 78 * index;
}
