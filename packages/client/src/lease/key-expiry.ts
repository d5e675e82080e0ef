/** Implements the option `ttl` of a write: the key gets a lease of its own, which nobody renews. */
import type { ClientCore } from "../core.ts";
import { CodecError, ConflictError } from "../errors.ts";
import { type CallOptions, Deadline, type Duration } from "../keys/options.ts";
import { warnOnce } from "../machine/warnings.ts";
import type { PutOptions } from "../txn/operation.ts";
import { grantId, revokeId, ttlMsOf } from "./lease.ts";

/** The option of a write whose keys expire. */
export interface TtlOptions {
  /**
   * Delete the key after this time to live, such as "30s"; a number is milliseconds. It is rounded up to whole seconds
   * and to the store's minimum, two seconds by default, and a change of the leader restarts it. Each write takes a
   * second request, and a lease until the time has passed. Ignored if `lease` is given. Default: the key does not expire.
   */
  readonly ttl?: Duration | undefined;
}

/** True if the write needs {@link withExpiry}. */
export function expires({ ttl, lease }: TtlOptions & Pick<PutOptions, "lease">): boolean {
  if (ttl === undefined || ttl === null) return false;
  if (lease !== undefined)
    warnOnce('a write ignores the option "ttl" beside "lease", which decides when the key expires.');
  return lease === undefined;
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
  const { id } = await grantId(core, Math.ceil(ttlMsOf(options.ttl!) / 1000), options);
  // Only after a certain failure: revoking would delete a key whose write has been applied without a response.
  const revoke = (): Promise<void> => revokeId(core, id, deadline.limits).catch(() => {});
  try {
    const result = await write(id, deadline.limits);
    if (isRefused(result)) await revoke();
    return result;
  } catch (error) {
    if (error instanceof ConflictError || error instanceof CodecError) await revoke();
    throw error;
  }
}
