/**
 * The metrics, one line each. A new single member shows most of them, with their types and the names of their labels. The others appear
 * only with peers, observers or failures, so their names are read from the source.
 */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { ServerProcess } from "../harness/processes.ts";

const SOURCES = join(import.meta.dirname, "../../packages/server/src/metrics/*.ts");
/** A name is either a string, or the key of a row in a table. */
const NAME_IN_SOURCE = /[" ]((?:etcd|quorate)_[a-z_]+)(?:"|: \[)/g;

export async function metrics(): Promise<string[]> {
  const named = globSync(SOURCES)
    .filter((path) => !path.endsWith(".test.ts"))
    .flatMap((path) => [...readFileSync(path, "utf8").matchAll(NAME_IN_SOURCE)].map(([, name]) => name!));
  return [...named, ...describe(await scrape())];
}

async function scrape(): Promise<string> {
  const member = await ServerProcess.quorate({ flags: ["--metrics=extensive"] });
  try {
    return await (await fetch(`http://${member.endpoint}/metrics`)).text();
  } finally {
    await member.dispose();
  }
}

/** "NAME is a gauge" for each family of a scrape, and "NAME has the label LABEL". */
function describe(exposition: string): string[] {
  let family = "";
  return exposition.split("\n").flatMap((line) => {
    const [, name, type] = /^# TYPE (\S+) (\S+)/.exec(line) ?? [];
    family = name ?? family;
    if (name !== undefined) return `${name} is a ${type}`;
    if (line.startsWith("#")) return [];
    return [...line.matchAll(/[{,](\w+)="/g)].map(([, label]) => `${family} has the label ${label}`);
  });
}
