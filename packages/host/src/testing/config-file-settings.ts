/** Returns the settings from a configuration file with this content. */
import { settingsOf } from "../config/config-file.ts";
import type { Settings } from "../config/settings.ts";
import { parseYaml } from "../config/yaml.ts";

export function settingsOfFile(content: unknown): Settings {
  return settingsOf(parseYaml(JSON.stringify(content))).settings;
}
