/** Implements the option `ttl` of a write: the key gets a lease of its own, which nobody renews. */
import type { ClientCore } from "../core.ts";
import { AccessError, ConflictError, LimitError, StoreError } from "../errors.ts";
import { type CallOptions, Deadline, type Duration } from "../keys/options.ts";
import { isTtl } from "../keys/unknown-options.ts";
import { grantForOneWrite, revokeId, ttlMsOf } from "./lease.ts";

/** The option of a write whose keys expire. */
export interface TtlOptions {
  /**
   * Delete the key after this time to live, such as "30s"; a number is milliseconds. It is rounded up to whole seconds
   * and to the store's minimum, two seconds by default, and a change of the leader restarts it. It begins just before
   * the write, which fails with NotFoundError if it takes longer than that, or than a minute.
   *
   * Each write takes a second request, for a lease that ends soon after the key is overwritten or deleted. etcd keeps
   * that lease for the whole time, so there frequent writes should share one from `store.lease`.
   * It cannot be combined with `lease`. Default: Infinity, and the key does not expire.
   */
  readonly ttl?: Duration | undefined;
}

/** True if the write needs {@link withExpiry}. */
export function expires({ ttl }: TtlOptions): boolean {
  return isTtl(ttl);
}

/**
 * Grants a lease for `options.ttl`, and calls `write` with its ID and the time that is left. Rejects with RangeError
 * for a TTL under a second. `isRefused` is true for a result that says that nothing was written.
 */
export async function withExpiry<Result>(
  core: ClientCore,
  options: TtlOptions & CallOptions,
  write: (lease: bigint, limits: CallOptions) => Promise<Result>,
  isRefused: (result: Result) => boolean = () => false,
): Promise<Result> {
  const deadline = new Deadline(core.cluster, options);
  const id = await grantForOneWrite(core, Math.ceil(ttlMsOf(options.ttl!) / 1000), options);
  const revoke = (): Promise<void> => revokeId(core, id, { timeout: deadline.limits.timeout }).catch(() => {});
  try {
    const result = await write(id, deadline.limits);
    if (isRefused(result)) await revoke();
    return result;
  } catch (error) {
    if (error !== options.signal?.reason && isRefusal(error)) await revoke();
    throw error;
  }
}

/**
 * True if the write was certainly not applied. After any other error its lease must stay: revoking it would delete a key
 * that was written without a response.
 */
function isRefusal(error: unknown): boolean {
  if ([ConflictError, AccessError, LimitError, RangeError].some((kind) => error instanceof kind)) return true;
  return error instanceof StoreError && error.code === "INVALID_ARGUMENT";
}
