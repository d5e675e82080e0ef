/**
 * Leases: Raft log entries grant and revoke them, and the leader's clock determines when they expire. This package has
 * no dependency on networking or Raft.
 */

export type { RevokeWaiter } from "./lease.ts";
export {
  encodeLeaseKey,
  encodeLeaseRecord,
  LeaseExistsError,
  LeaseNotFoundError,
  LeaseTtlTooLargeError,
} from "./lease-record.ts";
export { attachedKeyBytes, checkLeaseTable, LEASE_BYTES, type LeaseTimeToLive, Lessor, Renewal } from "./lessor.ts";
