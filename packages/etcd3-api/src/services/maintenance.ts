/** etcd's Maintenance service. In its messages, 64-bit integers are decimal strings and enums are names (see kv.ts). */
import type { Callable, CallOptions, IResponseStream } from "../calls.ts";
import type { IResponseHeader } from "./kv.ts";

export const AlarmAction = { Get: 0, Activate: 1, Deactivate: 2 } as const;
export type AlarmAction = (typeof AlarmAction)[keyof typeof AlarmAction];

export const AlarmType = { None: 0, Nospace: 1, Corrupt: 2 } as const;
export type AlarmType = (typeof AlarmType)[keyof typeof AlarmType];

export const DowngradeAction = { Validate: 0, Enable: 1, Cancel: 2 } as const;
export type DowngradeAction = (typeof DowngradeAction)[keyof typeof DowngradeAction];

export interface IAlarmRequest {
  action?: number | keyof typeof AlarmAction | undefined;
  memberID?: string | number | undefined;
  alarm?: number | keyof typeof AlarmType | undefined;
}

export interface IAlarmMember {
  memberID: string;
  alarm: keyof typeof AlarmType;
}

export interface IAlarmResponse {
  header: IResponseHeader;
  alarms: IAlarmMember[];
}

export type IStatusRequest = Record<never, never>;

export interface IDowngradeInfo {
  enabled: boolean;
  targetVersion: string;
}

export interface IStatusResponse {
  header: IResponseHeader;
  version: string;
  dbSize: string;
  leader: string;
  raftIndex: string;
  raftTerm: string;
  raftAppliedIndex: string;
  errors: string[];
  dbSizeInUse: string;
  isLearner: boolean;
  storageVersion: string;
  dbSizeQuota: string;
  downgradeInfo: IDowngradeInfo;
}

export type IDefragmentRequest = Record<never, never>;

export interface IDefragmentResponse {
  header: IResponseHeader;
}

export type IHashRequest = Record<never, never>;

export interface IHashResponse {
  header: IResponseHeader;
  hash: string;
}

export interface IHashKVRequest {
  revision?: string | number | undefined;
}

export interface IHashKVResponse {
  header: IResponseHeader;
  hash: string;
  compact_revision: string;
  hash_revision: string;
}

export type ISnapshotRequest = Record<never, never>;

export interface ISnapshotResponse {
  header: IResponseHeader;
  remaining_bytes: string;
  blob: Buffer;
  version: string;
}

export interface IMoveLeaderRequest {
  targetID?: string | number | undefined;
}

export interface IMoveLeaderResponse {
  header: IResponseHeader;
}

export interface IDowngradeRequest {
  action?: number | keyof typeof DowngradeAction | undefined;
  version?: string | undefined;
}

export interface IDowngradeResponse {
  header: IResponseHeader;
  version: string;
}

/** etcd's Maintenance service. Calls go to the client's current member. */
export class MaintenanceClient {
  readonly #calls: Callable;

  /** @internal */
  constructor(calls: Callable) {
    this.#calls = calls;
  }

  /** Lists, activates or disarms alarms. */
  alarm(req: IAlarmRequest, options?: CallOptions): Promise<IAlarmResponse> {
    return this.#calls.exec("Maintenance", "alarm", req, options);
  }

  /** Returns the status of the current member. */
  status(options?: CallOptions): Promise<IStatusResponse> {
    return this.#calls.exec("Maintenance", "status", {}, options);
  }

  /** Frees the unused space in the current member's database. */
  defragment(options?: CallOptions): Promise<IDefragmentResponse> {
    return this.#calls.exec("Maintenance", "defragment", {}, options);
  }

  /** A checksum of the whole database. */
  hash(options?: CallOptions): Promise<IHashResponse> {
    return this.#calls.exec("Maintenance", "hash", {}, options);
  }

  /** A checksum of all keys up to a revision. */
  hashKV(req: IHashKVRequest, options?: CallOptions): Promise<IHashKVResponse> {
    return this.#calls.exec("Maintenance", "hashKV", req, options);
  }

  /** Transfers leadership to another member. */
  moveLeader(req: IMoveLeaderRequest, options?: CallOptions): Promise<IMoveLeaderResponse> {
    return this.#calls.exec("Maintenance", "moveLeader", req, options);
  }

  /** Validates, enables or cancels a downgrade. */
  downgrade(req: IDowngradeRequest, options?: CallOptions): Promise<IDowngradeResponse> {
    return this.#calls.exec("Maintenance", "downgrade", req, options);
  }

  /** Streams a snapshot of the database. */
  async snapshot(options?: CallOptions): Promise<IResponseStream<ISnapshotResponse>> {
    const stream = await this.#calls.open<object, ISnapshotResponse>("Maintenance", "snapshot", options);
    stream.write({});
    stream.end();
    return stream;
  }
}
