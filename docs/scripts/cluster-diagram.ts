/** Draws a cluster of three voters and two observers, with its ports and clients. */
import { arrow, box, horizontal, svg, text, vertical } from "./svg.ts";

export function clusterDiagram(): string {
  const title = "Three voters replicate over port 2380 and stream to observers. Clients connect to port 2379.";
  return svg({ title, width: 860, height: 480 }, [
    box([430, 45], [680, 50], "gray", "Clients", "etcdctl, Kubernetes, etcd client libraries, curl, the web console"),
    text([440, 104], "gRPC or HTTP, to any member", { anchor: "start", color: "gray" }),
    ...voter(170, "Follower"),
    ...voter(430, "Leader"),
    ...voter(690, "Follower"),
    ...[300, 560].flatMap((x) => [
      horizontal(222, x - 48, x + 48, "blue", { heads: "both" }),
      text([x, 213], "Raft", { color: "blue" }),
    ]),
    arrow(
      [
        [220, 236],
        [220, 266],
        [640, 266],
        [640, 236],
      ],
      "blue",
      { heads: "both" },
    ),
    text([430, 286], "A write commits when a quorum\n(2 of 3 voters) has it on disk.", { color: "blue" }),
    ...observer(170),
    ...observer(690),
    text([430, 352], "Observers hold all keys and serve\nthe whole API, but no write waits for them.", {
      color: "green",
    }),
    box([430, 445], [680, 34], "gray", "Distant clients, or many watchers"),
  ]);
}

function voter(x: number, role: string): string[] {
  return [
    vertical(x, 70, 128, "gray"),
    box([x, 142], [160, 26], "gray", "client port 2379"),
    box([x, 182], [160, 54], "blue", `${role} (voter)`, "WAL and database"),
    box([x, 222], [160, 26], "blue", "peer port 2380"),
  ];
}

function observer(x: number): string[] {
  return [
    vertical(x, 235, 318, "green", { isDashed: true }),
    text([x - 8, 292], "replication\nstream", { anchor: "end", color: "green" }),
    box([x, 345], [160, 52], "green", "Observer", "does not vote"),
    box([x, 384], [160, 26], "gray", "client port 2379"),
    vertical(x, 428, 398, "gray"),
  ];
}
