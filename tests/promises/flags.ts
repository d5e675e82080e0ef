/** The flags of `quorate serve`, one line each: kind, default, variable, and key in a configuration file. */
import { environmentName, IGNORED_FLAGS, SETTING_BY_NAME } from "../../packages/host/src/config/flags.ts";
import { DROPPED_FLAGS, RENAMED_FLAGS } from "../../packages/host/src/config/old-flags.ts";

export function flags(): string[] {
  const settings = [...SETTING_BY_NAME.values(), ...RENAMED_FLAGS.filter(({ fileKey }) => fileKey !== null)].map(
    ({ name, kind, default: value, fileKey }) =>
      `--${name} ${kind}, default ${JSON.stringify(value)}, ${environmentName(name)}, ${fileKey ?? "not"} in a file`,
  );
  const old = RENAMED_FLAGS.flatMap(({ name, kind, fileKey }) => (fileKey === null ? `--${name} ${kind}` : []));
  return [...settings, ...old, ...[...IGNORED_FLAGS, ...DROPPED_FLAGS].map((name) => `--${name} ignored`)];
}
