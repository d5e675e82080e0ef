/** The types of call options and streams. */

/** Options of a single call. */
export interface CallOptions {
  /** The deadline of the call: a Date, or milliseconds since the Unix epoch. */
  deadline?: { getTime(): number } | number | undefined;
  /** Cancels the call, which rejects with the signal's reason. A write that was already sent may still be applied. */
  signal?: AbortSignal | undefined;
}

export interface IResponseStream<T> {
  on(event: "data", fn: (item: T) => void): this;
  on(event: "end", fn: () => void): this;
  on(event: "error", fn: (err: Error) => void): this;
}

export interface IRequestStream<T> {
  write(item: T): void;
  /** Closes the sending side of the stream. */
  end(): void;
  /** Cancels the stream in both directions. */
  cancel(): void;
}

export interface IDuplexStream<T, R> extends IRequestStream<T>, IResponseStream<R> {}

/** Executes the calls of etcd's services: the real cluster, or a test's mock. */
export interface Callable {
  exec<T>(service: string, method: string, params: unknown, options?: CallOptions): Promise<T>;
  open<T, R>(service: string, method: string, options?: CallOptions): Promise<IDuplexStream<T, R>>;
}
