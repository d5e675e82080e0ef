/** etcd's Watch service. In its messages, 64-bit integers are decimal strings and enums are names (see kv.ts). */
import type { Callable, CallOptions, IDuplexStream } from "../calls.ts";
import type { IKeyValue, IResponseHeader } from "./kv.ts";

export const FilterType = { Noput: 0, Nodelete: 1 } as const;
export type FilterType = (typeof FilterType)[keyof typeof FilterType];

export const EventType = { Put: 0, Delete: 1 } as const;
export type EventType = (typeof EventType)[keyof typeof EventType];

export interface IWatchCreateRequest {
  key?: Buffer | undefined;
  range_end?: Buffer | undefined;
  start_revision?: string | number | undefined;
  progress_notify?: boolean | undefined;
  filters?: (number | keyof typeof FilterType)[] | undefined;
  prev_kv?: boolean | undefined;
  watch_id?: string | number | undefined;
  fragment?: boolean | undefined;
}

export interface IWatchCancelRequest {
  watch_id?: string | number | undefined;
}

export type IWatchProgressRequest = Record<never, never>;

export interface IWatchRequest {
  create_request?: IWatchCreateRequest | undefined;
  cancel_request?: IWatchCancelRequest | undefined;
  progress_request?: IWatchProgressRequest | undefined;
}

export interface IEvent {
  type: keyof typeof EventType;
  kv: IKeyValue;
  prev_kv: IKeyValue;
}

export interface IWatchResponse {
  header: IResponseHeader;
  watch_id: string;
  created: boolean;
  canceled: boolean;
  compact_revision: string;
  cancel_reason: string;
  fragment: boolean;
  events: IEvent[];
}

/** etcd's Watch service. */
export class WatchClient {
  readonly #calls: Callable;

  /** @internal */
  constructor(calls: Callable) {
    this.#calls = calls;
  }

  /**
   * Opens a raw stream to one member, which closes with its connection. Use `client.watch()` for a watch that resumes.
   */
  watch(options?: CallOptions): Promise<IDuplexStream<IWatchRequest, IWatchResponse>> {
    return this.#calls.open("Watch", "watch", options);
  }
}
