/**
 * Importing this file exits with 1 on a Node that is too old, before a checkout installs or compiles anything.
 *
 * npm prefers the Node in node_modules, which an earlier release may have installed. The script then starts again on the
 * Node that runs npm.
 */
import { fileURLToPath } from "node:url";

const MODULES = fileURLToPath(new URL("../node_modules/", import.meta.url));

if (Number.parseInt(process.versions.node, 10) < 26) {
  const { npm_node_execpath: npmNode, ...environment } = process.env;
  const isLeftOver = process.execPath.startsWith(MODULES);
  const canRestart = npmNode !== undefined && process.platform !== "win32";
  if (isLeftOver && canRestart) process.execve(npmNode, [npmNode, ...process.argv.slice(1)], environment);

  // As in packages/platform/src/supported-platforms.ts, which an older Node cannot import.
  process.stderr.write(`quorate: needs Node 26 or newer; this is ${process.version}\n`);
  process.exit(1);
}
