/** Lists the SVG files of docs/images. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { clusterDiagram } from "./cluster-diagram.ts";
import { lifecycleDiagram } from "./lifecycle-diagram.ts";
import { throughputChart } from "./throughput-chart.ts";
import { writePathDiagram } from "./write-path-diagram.ts";

export const IMAGES: string = join(import.meta.dirname, "../images");

/** Returns the contents of each SVG file by its name. */
export function drawings(): Record<string, string> {
  return {
    "cluster.svg": clusterDiagram(),
    "member-lifecycle.svg": lifecycleDiagram(),
    "throughput.svg": throughputChart(readFileSync(join(import.meta.dirname, "../../bench/RESULTS.md"), "utf8")),
    "write-path.svg": writePathDiagram(),
  };
}
