/**
 * `node tests/promises/record.ts` records what was added to flags, commands, routes, metrics and types. With `--replace` it also drops what
 * is gone or reads differently, for changes with which every program written before goes on working.
 */
import { differenceOf, LISTS, record } from "./recorded.ts";

const isReplacing = process.argv.includes("--replace");
for (const name of Object.keys(LISTS)) {
  const { added, gone } = await differenceOf(name);
  record(name, { added, gone: isReplacing ? gone : [] });
  for (const line of added) process.stdout.write(`${name}: recorded ${line}\n`);
  for (const line of gone)
    process.stdout.write(`${name}: ${isReplacing ? "dropped" : "still promised, and gone"} ${line}\n`);
  if (gone.length > 0 && !isReplacing) process.exitCode = 1;
}
