/**
 * A test process that exercises every storage function under a limited address space. Run it as `low-memory-process.ts
 * <directory>`.
 */
import { join } from "node:path";
import { RevisionStorage } from "@quorate/mvcc";
import {
  batchOf,
  close,
  collect,
  commit,
  defragment,
  record,
  startSnapshotRead,
  writeSnapshot,
} from "@quorate/mvcc/testing";
import { conserveAddressSpace } from "../../system/address-space.ts";
import { storageMachine } from "../storage-threads.ts";

// As in a member, because the C library would otherwise reserve most of the free address space.
await conserveAddressSpace();

const machine = storageMachine();
const path = join(process.argv[2]!, "snapshot.db");

const storage = new RevisionStorage({ platform: machine, directory: join(process.argv[2]!, "storage") });
await commit(storage, batchOf([["2/0", record(2)]]));
await defragment(storage);
await writeSnapshot(storage, path);
const directory = join(process.argv[2]!, "made");
const made = await startSnapshotRead((done) =>
  RevisionStorage.readSnapshot({ platform: machine, path, directory }, done),
).read;
process.stdout.write(`${collect(storage).length} ${collect(made).length}`);
await close(made);
await close(storage);
