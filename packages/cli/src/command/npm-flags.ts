/** Notices flags that npm has taken for itself, in `npm start` and `npm run quorate`. */

/**
 * Flag names that are also npm settings. npm passes such a setting to scripts as an environment variable, even if it
 * comes from npm's configuration. So the variable does not prove that the user typed the flag.
 */
const NPM_SETTINGS: readonly string[] = ["cert", "force", "key", "help", "prefix", "version"];

/**
 * Returns an error message if npm consumed one of the flags `names`, or null. In `npm run quorate cluster up --members
 * 5`, npm consumes `--members`, like every flag before `--`, and exposes it to the script as an environment variable.
 * Continuing without the flag could start a different cluster than the user requested. Only this repository's npm
 * scripts are checked.
 */
export function flagConsumedByNpmError(
  names: Iterable<string>,
  environment: Readonly<Record<string, string | undefined>> = process.env,
): string | null {
  const { npm_package_name: project, npm_lifecycle_event: script } = environment;
  if (project !== "quorate" || (script !== "start" && script !== "quorate")) return null;
  const command = script === "start" ? "npm start" : "npm run quorate";
  for (const name of names) {
    if (NPM_SETTINGS.includes(name) || environment[`npm_config_${name.replaceAll("-", "_")}`] === undefined) continue;
    return `npm consumed --${name}: write -- before the arguments, as in "${command} -- ... --${name}"`;
  }
  return null;
}
