/** Reads the configuration as `quorate serve` does, without starting a member. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type LogFields, silentLog } from "@quorate/platform";
import type { Config } from "../config/config.ts";
import { configFrom, findSettings, parseArguments, rootPasswordIn } from "../config/read-config.ts";

/**
 * `flags` are separated by whitespace, `environment` replaces the process's, and `file` is the text of a configuration
 * file. `warnings` has one line for each, with its fields. Rejects with the error of the start.
 */
export async function start(
  flags: string,
  environment: NodeJS.ProcessEnv = {},
  file?: string,
): Promise<{ config: Config; warnings: string }> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  const path = join(directory, "etcd.yaml");
  const lines: string[] = [];
  const warn = (message: string, fields?: LogFields): void => void lines.push(`${message} ${JSON.stringify(fields)}`);
  const log = { ...silentLog, warn, fatal: assert.fail };
  const before = process.env;
  process.env = environment;
  try {
    const given = parseArguments(flags.split(/\s+/).filter((word) => word !== ""));
    if (file !== undefined) writeFileSync(path, file);
    if (file !== undefined) given.set("config-file", path);
    const config = { ...configFrom((await findSettings(given, log))!), rootPassword: rootPasswordIn(environment, log) };
    return { config, warnings: [...lines, ...config.notices].join("\n") };
  } finally {
    process.env = before;
    rmSync(directory, { recursive: true });
  }
}
