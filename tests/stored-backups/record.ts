/**
 * Records a release's backups, for the releases after it: `node tests/stored-backups/record.ts NAME TAG` builds the release
 * with that tag or commit, and leaves the destinations that it writes under this folder as NAME and NAME-encrypted.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { packFolder } from "../stored-data/packed-folder.ts";
import { release } from "../upgrades/release-builder.ts";
import { Installation } from "./installation.ts";
import { writeDestination } from "./write-destination.ts";

const [name, tag] = process.argv.slice(2);
if (name === undefined || tag === undefined) throw new Error("usage: node tests/stored-backups/record.ts NAME TAG");

for (const isEncrypted of [false, true]) {
  await using quorate = new Installation(release(tag));
  const recording = await writeDestination(quorate, { isEncrypted });

  // This fails if the folder exists, because a recording never changes.
  const folder = join(import.meta.dirname, isEncrypted ? `${name}-encrypted` : name);
  mkdirSync(folder);
  packFolder(join(quorate.directory, "backups"), join(folder, "backups"));
  writeFileSync(join(folder, "contents.json"), `${JSON.stringify(recording, null, 2)}\n`);
}
