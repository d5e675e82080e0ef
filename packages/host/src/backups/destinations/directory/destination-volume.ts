/**
 * Keeps backups off the disk under the mount point of a volume that is not mounted. Besides what the system says
 * (system/mount-points.ts), a member remembers the mount point at which it last found its destination, in the file
 * `backup-volume` of its data directory. It stores the path, because device numbers change with each mount.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { kindOf } from "../../../config/destination-kinds.ts";
import { checkMounted, expectedMounts, isMissing, isWithin, placementOf } from "../../../system/mount-points.ts";
import { writePrivateFileInBackground } from "../../../system/private-file.ts";

/**
 * Rejects if the destination's volume is known to be missing. Otherwise resolves with true if the destination is on the
 * root file system or that of the data directory, where an unknown volume may be missing. `dataDirectory` is absolute.
 */
export async function checkVolume(destination: string, dataDirectory: string): Promise<boolean> {
  if (!kindOf(destination).isOnFileSystem) return false;
  const [place, data] = await Promise.all([placementOf(destination), placementOf(dataDirectory)]);
  const file = join(dataDirectory, "backup-volume");
  const remembered = await readFile(file, "utf8").then(
    (text) => text.replace(/\n$/, ""),
    (error: NodeJS.ErrnoException) => (error.code === "ENOENT" ? "" : Promise.reject(error)),
  );
  const expected = await expectedMounts(place);
  if (remembered !== "") {
    const problem = `${remembered} is no longer mounted; mount it, or delete ${file} if that volume is gone for good`;
    expected.unshift({ path: remembered, problem });
  }
  // If the member's data is under the same empty mount point, that is evidently in use as a plain directory.
  checkMounted(
    place,
    expected.filter((each) => !isMissing(data, each)),
  );
  const isOnOwnDisk = place.mountPoint === "/" || place.device === data.device;
  if (place.mountPoint !== remembered && !isWithin(data.path, place.mountPoint)) {
    await writePrivateFileInBackground(file, `${place.mountPoint}\n`).catch((error: NodeJS.ErrnoException) => {
      // The workers of a listing and of a backup may write the same text at once, and only one can rename it.
      if (error.code !== "ENOENT" || error.syscall !== "rename") throw error;
    });
  }
  return isOnOwnDisk;
}
