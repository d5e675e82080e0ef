/** Looks up message types by the names that methods.ts uses, and by the path of their method. */
import { assert } from "@quorate/platform";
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

/** Returns a message of etcd or of an extension by its full name, which must exist. */
export function messageTypeNamed(name: string): MessageType<object> {
  const type = MESSAGE_TYPES.get(name) ?? EXTENSION_MESSAGE_TYPES.get(name);
  assert(type !== undefined, "every method's messages have a table");
  return type;
}

/** An RPC method with the codecs of its messages. */
export interface RpcMethod<Request extends object, Response extends object> {
  /** The method's path, as sent in the :path header of the HTTP/2 request. */
  readonly path: string;
  readonly request: MessageType<Request>;
  readonly response: MessageType<Response>;
}

type Messages = typeof own &
  typeof auth &
  typeof cluster &
  typeof kv &
  typeof lease &
  typeof locks &
  typeof maintenance &
  typeof watch;

/** The decoded form of the message with this short name, such as "PutRequest". */
export type MessageOf<Name extends string> = Messages[Name & keyof Messages] extends MessageType<infer T> ? T : never;

/** The method whose messages are named after `Name`: `RpcOf<"Put">` takes a PutRequest and returns a PutResponse. */
export type RpcOf<Name extends string> = RpcMethod<MessageOf<`${Name}Request`>, MessageOf<`${Name}Response`>>;

/** Returns a method whose messages are named after it, as in `rpcOf("etcdserverpb.KV", "Put")`. */
export function rpcOf<Name extends string>(service: string, name: Name): RpcOf<Name> {
  const [prefix] = service.split(".");
  const [request, response] = [
    messageTypeNamed(`${prefix}.${name}Request`),
    messageTypeNamed(`${prefix}.${name}Response`),
  ];
  return { path: `/${service}/${name}`, request, response } as unknown as RpcOf<Name>;
}
