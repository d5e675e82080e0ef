/** Importing this file exits with 1 on a Node that is too old, before a checkout installs or compiles anything. */
if (Number.parseInt(process.versions.node, 10) < 26) {
  // As in packages/platform/src/supported-platforms.ts, which an older Node cannot import.
  process.stderr.write(`quorate: needs Node 26 or newer; this is ${process.version}\n`);
  process.exit(1);
}
