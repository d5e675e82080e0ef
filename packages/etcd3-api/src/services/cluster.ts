/** etcd's Cluster service. In its messages, 64-bit integers are decimal strings and enums are names (see kv.ts). */
import type { Callable, CallOptions } from "../calls.ts";
import type { IResponseHeader } from "./kv.ts";

export interface IMemberAddRequest {
  peerURLs?: string[] | undefined;
  isLearner?: boolean | undefined;
}

export interface IMember {
  ID: string;
  name: string;
  peerURLs: string[];
  clientURLs: string[];
  isLearner: boolean;
}

export interface IMemberAddResponse {
  header: IResponseHeader;
  member: IMember;
  members: IMember[];
}

export interface IMemberRemoveRequest {
  ID?: string | number | undefined;
}

export interface IMemberRemoveResponse {
  header: IResponseHeader;
  members: IMember[];
}

export interface IMemberUpdateRequest {
  ID?: string | number | undefined;
  peerURLs?: string[] | undefined;
}

export interface IMemberUpdateResponse {
  header: IResponseHeader;
  members: IMember[];
}

export interface IMemberListRequest {
  linearizable?: boolean | undefined;
}

export interface IMemberListResponse {
  header: IResponseHeader;
  members: IMember[];
}

export interface IMemberPromoteRequest {
  ID?: string | number | undefined;
}

export interface IMemberPromoteResponse {
  header: IResponseHeader;
  members: IMember[];
}

/** The cluster's members. */
export class ClusterClient {
  readonly #calls: Callable;

  /** @internal */
  constructor(calls: Callable) {
    this.#calls = calls;
  }

  /** Adds a member. */
  memberAdd(req: IMemberAddRequest, options?: CallOptions): Promise<IMemberAddResponse> {
    return this.#calls.exec("Cluster", "memberAdd", req, options);
  }

  /** Removes a member. */
  memberRemove(req: IMemberRemoveRequest, options?: CallOptions): Promise<IMemberRemoveResponse> {
    return this.#calls.exec("Cluster", "memberRemove", req, options);
  }

  /** Changes a member's peer URLs. */
  memberUpdate(req: IMemberUpdateRequest, options?: CallOptions): Promise<IMemberUpdateResponse> {
    return this.#calls.exec("Cluster", "memberUpdate", req, options);
  }

  /** All members. */
  memberList(req: IMemberListRequest = {}, options?: CallOptions): Promise<IMemberListResponse> {
    return this.#calls.exec("Cluster", "memberList", req, options);
  }

  /** Promotes a learner to a voter. */
  memberPromote(req: IMemberPromoteRequest, options?: CallOptions): Promise<IMemberPromoteResponse> {
    return this.#calls.exec("Cluster", "memberPromote", req, options);
  }
}
