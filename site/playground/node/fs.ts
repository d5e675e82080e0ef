/** Replaces node:fs for the commands, whose machine has no files. Members use the simulator's disks. */
function missing(path: string): never {
  throw Object.assign(new Error(`ENOENT: no such file or directory, open '${path}'`), {
    code: "ENOENT",
    syscall: "open",
  });
}

/** The program is on PATH, so that the commands which it suggests begin with "quorate". */
export function existsSync(path: string): boolean {
  return path === "/quorate";
}

export function realpathSync(path: string): string {
  return existsSync(path) ? path : missing(path);
}

const CONSTANTS = {};

export {
  CONSTANTS as constants,
  missing as accessSync,
  missing as closeSync,
  missing as fchmodSync,
  missing as fstatSync,
  missing as readdirSync,
  missing as readFileSync,
  missing as readlinkSync,
  missing as readSync,
  missing as statSync,
  missing as writeSync,
};
