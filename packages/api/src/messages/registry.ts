/** Looks up message types by the names that methods.ts uses. */
import * as own from "../extensions/index.ts";
import * as auth from "./auth.ts";
import * as cluster from "./cluster.ts";
import * as internal from "./internal-raft-requests.ts";
import * as kv from "./kv.ts";
import * as lease from "./lease.ts";
import * as locks from "./locks.ts";
import * as maintenance from "./maintenance.ts";
import { MessageType } from "./message-type.ts";
import * as watch from "./watch.ts";

type ByName = ReadonlyMap<string, MessageType<object>>;

/** Every message of etcd by full name, as "etcdserverpb.PutRequest". */
export const MESSAGE_TYPES: ByName = byName([cluster, kv, watch, lease, maintenance, auth, internal, locks]);

/** The messages of Quorate's extension methods by full name, such as "quorate.StampsRequest". */
export const EXTENSION_MESSAGE_TYPES: ByName = byName([own]);

function byName(files: readonly Readonly<Record<string, unknown>>[]): ByName {
  return new Map(
    files
      .flatMap((file) => Object.values(file))
      .filter((value): value is MessageType<object> => value instanceof MessageType)
      .map((type) => [type.name, type]),
  );
}
