/** etcd's Lease service. In its messages, 64-bit integers are decimal strings and enums are names (see kv.ts). */
import type { Callable, CallOptions, IDuplexStream } from "../calls.ts";
import type { IResponseHeader } from "./kv.ts";

export interface ILeaseGrantRequest {
  TTL?: string | number | undefined;
  ID?: string | number | undefined;
}

export interface ILeaseGrantResponse {
  header: IResponseHeader;
  ID: string;
  TTL: string;
  error: string;
}

export interface ILeaseRevokeRequest {
  ID?: string | number | undefined;
}

export interface ILeaseRevokeResponse {
  header: IResponseHeader;
}

export interface ILeaseKeepAliveRequest {
  ID?: string | number | undefined;
}

export interface ILeaseKeepAliveResponse {
  header: IResponseHeader;
  ID: string;
  TTL: string;
}

export interface ILeaseTimeToLiveRequest {
  ID?: string | number | undefined;
  keys?: boolean | undefined;
}

export interface ILeaseTimeToLiveResponse {
  header: IResponseHeader;
  ID: string;
  TTL: string;
  grantedTTL: string;
  keys: Buffer[];
}

export type ILeaseLeasesRequest = Record<never, never>;

export interface ILeaseStatus {
  ID: string;
}

export interface ILeaseLeasesResponse {
  header: IResponseHeader;
  leases: ILeaseStatus[];
}

/** etcd's Lease service. */
export class LeaseClient {
  readonly #calls: Callable;

  /** @internal */
  constructor(calls: Callable) {
    this.#calls = calls;
  }

  /** Grants a lease. */
  leaseGrant(req: ILeaseGrantRequest, options?: CallOptions): Promise<ILeaseGrantResponse> {
    return this.#calls.exec("Lease", "leaseGrant", req, options);
  }

  /** Revokes a lease, which deletes its keys. */
  leaseRevoke(req: ILeaseRevokeRequest, options?: CallOptions): Promise<ILeaseRevokeResponse> {
    return this.#calls.exec("Lease", "leaseRevoke", req, options);
  }

  /** Returns a lease's remaining TTL in seconds, and its keys. */
  leaseTimeToLive(req: ILeaseTimeToLiveRequest, options?: CallOptions): Promise<ILeaseTimeToLiveResponse> {
    return this.#calls.exec("Lease", "leaseTimeToLive", req, options);
  }

  /** All leases. */
  leaseLeases(options?: CallOptions): Promise<ILeaseLeasesResponse> {
    return this.#calls.exec("Lease", "leaseLeases", {}, options);
  }

  /** Opens a stream on which each message renews a lease. `lease()` does this automatically. */
  leaseKeepAlive(options?: CallOptions): Promise<IDuplexStream<ILeaseKeepAliveRequest, ILeaseKeepAliveResponse>> {
    return this.#calls.open("Lease", "leaseKeepAlive", options);
  }
}
