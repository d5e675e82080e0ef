/** Draws the sequence diagram of one write, as "One put" in ARCHITECTURE.md describes it. */
import { box, horizontal, svg, text, vertical } from "./svg.ts";

const CLIENT = 80;
const LEADER = 300;
const FAST = 550;
const SLOW = 760;

export function writePathDiagram(): string {
  const title = "The leader responds to a write after a quorum has it in the WAL and the leader has applied it.";
  const participants = [
    [CLIENT, "Client"],
    [LEADER, "Leader"],
    [FAST, "Follower"],
    [SLOW, "Slower follower"],
  ] as const;
  return svg({ title, width: 860, height: 520 }, [
    ...participants.flatMap(([x, name]) => [
      vertical(x, 50, 475, "gray", { heads: "none", isDashed: true }),
      box([x, 35], [130, 32], x === CLIENT ? "gray" : "blue", name),
    ]),
    horizontal(85, CLIENT, LEADER, "gray"),
    text([190, 77], "1. put"),
    horizontal(112, LEADER, FAST, "blue"),
    horizontal(124, LEADER, SLOW, "blue"),
    text([425, 104], "2. replicate the Raft entry"),
    box([LEADER, 166], [170, 48], "amber", "3. WAL write, fsync", "in parallel with step 2"),
    box([FAST, 172], [150, 48], "amber", "WAL write, fsync"),
    box([SLOW, 238], [150, 180], "amber", "WAL write, fsync", "the write does not\nwait for this member"),
    horizontal(226, FAST, LEADER, "blue"),
    text([425, 218], "4. acknowledge"),
    box([LEADER, 268], [220, 48], "green", "5. Commit", "a quorum (2 of 3) has it on disk"),
    box([LEADER, 332], [220, 48], "green", "6. Apply", "new revision, events to watchers"),
    horizontal(388, LEADER, CLIENT, "gray"),
    text([190, 380], "7. response"),
    horizontal(388, LEADER + 6, FAST, "blue"),
    horizontal(400, LEADER + 6, SLOW, "blue"),
    text([425, 380], "commit index"),
    box([LEADER, 440], [220, 48], "gray", "8. Flush the database", "in the background"),
    ...[FAST, SLOW].map((x) => box([x, 440], [150, 48], "green", "Apply, then flush")),
    text(
      [430, 501],
      "A follower that receives a write forwards it to the leader, and responds when it has applied the entry itself.",
      { color: "gray" },
    ),
  ]);
}
