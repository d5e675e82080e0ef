/**
 * The result of applying an entry, for the handler that responds to the caller. One object is reused for all entries,
 * so a handler must encode its response before it returns. Fields that an operation does not use stay empty.
 */
import type { ErrorKind } from "@quorate/api";
import type { Listing, Login, Permission } from "@quorate/auth";
import type { DeleteRangeResult, PutResult, TxnResult } from "@quorate/mvcc";
import type { AlarmMember } from "./alarms.ts";

export class ApplyResult {
  error: ErrorKind | null = null;
  /** The store's revision after the entry. */
  revision = 0;
  put: PutResult | null = null;
  deleteRange: DeleteRangeResult | null = null;
  txn: TxnResult | null = null;
  leaseId = 0n;
  leaseTtlSeconds = 0;
  alarms: readonly AlarmMember[] = NO_ALARMS;
  /**
   * User or role names, for operations that list them. Unlike the other fields, `names` and `permissions` may be
   * retained by the handler, because long lists are sent over several event-loop turns.
   */
  names: Listing<string> = NO_NAMES;
  permissions: Listing<Permission> = NO_PERMISSIONS;
  login: Login | null = null;
  isAuthEnabled = false;
  authRevision = 0;

  reset(): void {
    this.error = null;
    this.revision = 0;
    this.put = null;
    this.deleteRange = null;
    this.txn = null;
    this.leaseId = 0n;
    this.leaseTtlSeconds = 0;
    this.alarms = NO_ALARMS;
    this.names = NO_NAMES;
    this.permissions = NO_PERMISSIONS;
    this.login = null;
    this.isAuthEnabled = false;
    this.authRevision = 0;
  }
}

const NO_ALARMS: readonly AlarmMember[] = [];
const NO_NAMES: readonly string[] = [];
const NO_PERMISSIONS: readonly Permission[] = [];
