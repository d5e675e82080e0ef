/**
 * The first step of `npm start`: exits with 1 on Windows, where no member runs, before anything is installed or compiled. The second
 * step begins with `exec`, so that a signal to npm reaches the member, and cmd.exe would not understand that.
 */
if (process.platform === "win32") {
  // As in packages/platform/src/supported-platforms.ts, which an older Node cannot import.
  process.stderr.write(
    "quorate: a member does not run on Windows: run it on Linux, in WSL 2 or in a container. The client and quorate ctl work here\n",
  );
  process.exitCode = 1;
}
