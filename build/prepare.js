/**
 * The root package's script `prepare`, which exists only to refuse `npm install -g GIT-URL`. npm prepares the clone with a
 * second `npm install` that inherits `--global`. That one links the temporary clone instead of building it, and npm reports
 * success with a link to nowhere. That is npm 11, which Node 26 comes with. npm 12 does not pass `--global` on, and installs.
 *
 * That second npm runs no script of a workspace. Of the root's, it runs only `prepare` and the install scripts. The price is
 * a warning when a tarball from `npm pack` is installed. A release's tarball has no scripts (packaging/npm-packages.ts).
 */
const { npm_config_global: globalFlag, npm_config_location: location, _PACOTE_NO_PREPARE_: gitUrls } = process.env;
const isGlobal = globalFlag === "true" || location === "global";

if (isGlobal && gitUrls !== undefined) {
  const url = gitUrls.split("\n").at(-1);
  // --ignore-scripts avoids npm's warning about this script.
  process.stderr.write(
    "npm cannot install quorate globally from a git URL. Build its tarball, and install that:\n" +
      `  npm install -g --ignore-scripts "./$(npm pack --silent '${url}')"\n`,
  );
  process.exitCode = 1;
}
