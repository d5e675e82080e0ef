/** Fills in install.sh for one release. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** Returns the script's text. With a `repository` (publication.ts), it downloads from that release by default. */
export function installScript(version: string, repository: string | null): string {
  return readFileSync(join(import.meta.dirname, "install.sh"), "utf8")
    .replaceAll("@VERSION@", version)
    .replaceAll("@FROM@", repository === null ? "" : `${repository}/releases/download/v${version}`);
}
