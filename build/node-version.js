/** Importing this file exits with 1 on a Node that is too old, before a checkout installs or compiles anything. */
const [MAJOR, MINOR] = process.versions.node.split(".").map(Number);
if (MAJOR < 26 || (MAJOR === 26 && MINOR < 9)) {
  // As in packages/platform/src/supported-platforms.ts, which an older Node cannot import.
  process.stderr.write(`quorate: needs Node 26.9 or newer; this is ${process.version}\n`);
  process.exit(1);
}
