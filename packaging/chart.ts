/** Packages the Helm chart with `helm package`. */
import { execFileSync } from "node:child_process";
import {
  copyFileSync,
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { VERSION } from "./publication.ts";

/**
 * Writes quorate-VERSION-chart.tgz to `out`; Helm's own name for it is that of the npm package's file.
 *
 * @param image the default of the value `image`
 * @param timeSeconds the date of the chart's files, in Unix time
 */
export function packChart(out: string, image: string, timeSeconds: number): void {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-chart-"));
  try {
    const chart = join(scratch, "quorate");
    cpSync(join(import.meta.dirname, "helm/quorate"), chart, { recursive: true });
    const values = join(chart, "values.yaml");
    writeFileSync(values, readFileSync(values, "utf8").replace(/^image: .*/m, `image: ${image}`));
    // Helm 4 packs each file's modification time, and ignores SOURCE_DATE_EPOCH.
    for (const name of readdirSync(chart, { recursive: true, encoding: "utf8" })) {
      utimesSync(join(chart, name), timeSeconds, timeSeconds);
    }
    const flags = [`--version=${VERSION}`, `--app-version=${VERSION}`, `--destination=${scratch}`];
    execFileSync("helm", ["package", chart, ...flags], { stdio: ["ignore", "ignore", "inherit"] });
    copyFileSync(join(scratch, `quorate-${VERSION}.tgz`), join(out, `quorate-${VERSION}-chart.tgz`));
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
