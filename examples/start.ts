/**
 * `npm run example NAME`: runs an example in one terminal, with its own store. Each subdirectory is an example, and its
 * show.ts is the demo script.
 */
import { readdirSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Stage } from "./stage.ts";

/** Leaves the twenty ports after the store's for the examples' own servers. */
const PORT_MAX = 65_515;
const HELP = `usage: npm run example NAME

examples: ${exampleNames().join(", ")}

Each starts a store at http://localhost:2379 by itself, whose data is gone afterwards.
For another port: npm run example NAME -- --port=12379
`;

function exampleNames(): string[] {
  const entries = readdirSync(import.meta.dirname, { withFileTypes: true });
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
}

function readArguments(): { name: string | undefined; port: number } {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: { port: { type: "string", default: "2379" }, help: { type: "boolean", short: "h" } },
  });
  const port = Number(values.port);
  if (!(Number.isInteger(port) && port >= 1 && port <= PORT_MAX)) {
    throw new Error(`--port has to be a port up to ${PORT_MAX}, not ${values.port}`);
  }
  if (positionals.length > 1) throw new Error(`one example at a time, not ${positionals.join(" and ")}`);
  const name = values.help ? undefined : positionals[0]?.toLowerCase();
  if (name !== undefined && !exampleNames().includes(name)) throw new Error(`there is no example ${positionals[0]}`);
  return { name, port };
}

async function main(): Promise<void> {
  const { name, port } = readArguments();
  if (name === undefined) {
    process.stdout.write(HELP);
    return;
  }
  const { show } = (await import(`./${name}/show.ts`)) as { show: (stage: Stage) => Promise<void> };
  await using stage = new Stage(port);
  try {
    await show(stage);
  } catch (error) {
    // Ignore errors caused by Ctrl-C. Child processes get the signal too and may exit first, so let the signal handler
    // run before checking.
    await setImmediate();
    if (!stage.signal.aborted) throw error;
  }
}

try {
  await main();
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : error}\n\n${HELP}`);
  process.exitCode = 1;
}
