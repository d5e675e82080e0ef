/** The receiving end of a call that is made in-process: by one service to another, or by an HTTP front end. */

/** The gRPC status of a failed call. */
export interface CallFailure {
  readonly code: number;
  readonly message: string;
}

/** Receives the responses of an in-process call. */
export interface StreamReader {
  /** The service stops sending while this many bytes are queued. Default: the same as for a client connection. */
  readonly highWaterBytes?: number;
  /**
   * If true, the call fails when the member has had no leader for a while. Default: the call stays open and may go
   * silent.
   */
  readonly requiresLeader?: boolean;
  /**
   * If true, the call fails when its client loses the permission to read the requested keys. Any failure is then
   * delivered immediately, even while the call is paused, and undelivered messages are dropped. If false, the service
   * decides what happens when permissions change. There is no default, so that a reader that misspells this property
   * does not compile.
   */
  readonly requiresPermissions: boolean;
  /** Called with each complete message. The reader may keep the buffer. */
  received(message: Buffer): void;
  /** The last callback. `failure` is null if the call succeeded. */
  ended(failure: CallFailure | null): void;
}
