/**
 * A preload script that holds an operation at a chosen step, until the test cuts the power (site.ts). It is loaded by every
 * thread and worker process of a member or command, and changes no call.
 *
 * While the file `moment` exists in the directory $BREAKPOINT_DIRECTORY, each completed sync, rename, link and unlink is
 * appended to `$BREAKPOINT_MACHINE.steps` there. Once a machine's steps have come to the moment, each of its threads that
 * completes a step creates `reached`, and never continues.
 */
const fs = require("node:fs");
const { syncBuiltinESMExports } = require("node:module");
const { relative, resolve } = require("node:path");

const directory = process.env.BREAKPOINT_DIRECTORY;
const stepsFile = `${directory}/${process.env.BREAKPOINT_MACHINE}.steps`;
const { appendFileSync, existsSync, readFileSync, readlinkSync, writeFileSync } = fs;

function record(name, files) {
  const moment = readMoment();
  if (moment === null) return;
  const { after, syncCount, root, testPid } = moment;
  const paths = files.map((file) =>
    typeof file === "number" ? readlinkSync(`/proc/self/fd/${file}`) : resolve(String(file)),
  );
  if (!paths[0].startsWith(root)) return;
  appendFileSync(stepsFile, `${name} ${paths.map((path) => relative(root, path)).join(" ")}\n`);
  const steps = readFileSync(stepsFile, "utf8").split("\n");
  const first = steps.findIndex((step) => new RegExp(after).test(step));
  if (first < 0 || steps.slice(first).filter((step) => step.startsWith("sync ")).length < syncCount) return;
  writeFileSync(`${directory}/reached`, "");
  while (existsSync(`/proc/${testPid}`)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
  process.kill(process.pid, "SIGKILL");
}

function readMoment() {
  try {
    return JSON.parse(readFileSync(`${directory}/moment`, "utf8"));
  } catch (error) {
    if (error.code !== "ENOENT") throw error;
    return null;
  }
}

/** Wraps the three forms of a call, whose first `fileCount` arguments are paths or descriptors. */
function observe(call, name, fileCount) {
  const [blocking, withCallback, withPromise] = [fs[`${call}Sync`], fs[call], fs.promises[call]];
  fs[`${call}Sync`] = (...args) => {
    blocking(...args);
    record(name, args.slice(0, fileCount));
  };
  fs[call] = (...args) =>
    withCallback(...args.slice(0, -1), (error) => {
      if (!error) record(name, args.slice(0, fileCount));
      args.at(-1)(error);
    });
  if (withPromise) fs.promises[call] = (...args) => withPromise(...args).then(() => record(name, args));
}

observe("fsync", "sync", 1);
observe("fdatasync", "sync", 1);
observe("rename", "rename", 2);
observe("link", "link", 2);
observe("unlink", "unlink", 1);

const { open, writeFile } = fs.promises;
fs.promises.open = async (...args) => {
  const handle = await open(...args);
  for (const call of ["sync", "datasync"]) {
    const sync = handle[call].bind(handle);
    handle[call] = () => sync().then(() => record("sync", [handle.fd]));
  }
  return handle;
};
fs.promises.writeFile = async (path, data, options) => {
  await writeFile(path, data, options);
  if (options?.flush) record("sync", [path]);
};
syncBuiltinESMExports();
