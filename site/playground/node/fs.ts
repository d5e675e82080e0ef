/** Replaces node:fs for the commands, whose machine has no files. Members use the simulator's disks. */
function missing(path: string): never {
  throw Object.assign(new Error(`ENOENT: no such file or directory, open '${path}'`), {
    code: "ENOENT",
    syscall: "open",
  });
}

export function existsSync(): boolean {
  return false;
}

const CONSTANTS = {};

export {
  CONSTANTS as constants,
  missing as accessSync,
  missing as closeSync,
  missing as readdirSync,
  missing as readFileSync,
  missing as readlinkSync,
  missing as readSync,
  missing as realpathSync,
  missing as statSync,
  missing as writeSync,
};
