/**
 * A put does not know whether its value was read from its key. If the value has an integer that such a read would have
 * rounded, the put first reads the key, to write the digits that are stored. Other puts cost nothing more.
 */
import { nullOnError } from "@quorate/platform";
import type { Cluster } from "../cluster/cluster.ts";
import { range } from "../cluster/rpc-methods.ts";
import { AccessError } from "../errors.ts";
import { json, withStoredDigits } from "./codec.ts";
import { atCaller, type CallOptions, limitsOf } from "./options.ts";

/** Returns the JSON `encoded` with the digits that its numbers have in `key`. Rejects like a read, and with CodecError. */
export async function restoreDigits(
  cluster: Cluster,
  key: { readonly name: string; readonly stored: Uint8Array },
  encoded: Uint8Array,
  options: CallOptions,
): Promise<Uint8Array> {
  try {
    const { kvs } = await cluster.call(range, { key: key.stored }, limitsOf(options));
    const stored = kvs[0]?.value;
    const isJson = stored !== undefined && nullOnError(() => json().decode(stored)) !== null;
    return isJson ? withStoredDigits(stored, encoded, key.name) : encoded;
  } catch (error) {
    // A user who may only write has not read the value from this key.
    if (error instanceof AccessError) return encoded;
    throw atCaller(error, [options.signal]);
  }
}
