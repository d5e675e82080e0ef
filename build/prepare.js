/**
 * The root package's script `prepare`, which exists only to refuse `npm install -g GIT-URL`. npm prepares the clone with a
 * second `npm install` that inherits `--global`. That one links the temporary clone instead of building it, and npm reports
 * success with a link to nowhere (checked with npm 11).
 *
 * npm warns of any tarball whose package.json has this script. So `npm pack` renames it, with `--hide` before and `--show`
 * after, and so does the preparation of a clone. If packing fails, `node build/prepare.js --show` restores the name.
 */
import { readFileSync, statSync, utimesSync, writeFileSync } from "node:fs";

const MANIFEST = new URL("../package.json", import.meta.url);
const [SHOWN, HIDDEN] = ['"prepare":', '"_repare":'];

/** The size and the time stay, so that the build counts as up to date (compiled-from.js), and readers see no partial file. */
function rename(from, to) {
  const { atime, mtimeMs } = statSync(MANIFEST);
  writeFileSync(MANIFEST, readFileSync(MANIFEST, "utf8").replace(from, to), { flag: "r+" });
  utimesSync(MANIFEST, atime, mtimeMs / 1000);
}

const { npm_config_global: isGlobal, npm_config_location: location, _PACOTE_NO_PREPARE_: gitUrls } = process.env;
if (process.argv.includes("--hide")) rename(SHOWN, HIDDEN);
else if (process.argv.includes("--show")) rename(HIDDEN, SHOWN);
else if (gitUrls !== undefined && (isGlobal === "true" || location === "global")) {
  process.stderr.write(
    "npm cannot install quorate globally from a git URL. Build its tarball, and install that:\n" +
      `  npm install -g "./$(npm pack --silent '${gitUrls.split("\n").at(-1)}')"\n`,
  );
  process.exitCode = 1;
} else if (gitUrls !== undefined) rename(SHOWN, HIDDEN);
