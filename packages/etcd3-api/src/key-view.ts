/** The key operations of a namespace. Locks and elections build on this class; programs use its subclass Namespace. */

import { type ILeaseOptions, Lease } from "./lease.ts";
import type { Pool } from "./pool.ts";
import { ByteSpace } from "./range.ts";
import { DeleteBuilder, MultiRangeBuilder, PutBuilder, SingleRangeBuilder } from "./request-builders.ts";
import { KVClient } from "./services/kv.ts";
import { type COMPARATORS, type COMPARE_TARGETS, ComparatorBuilder } from "./transaction.ts";
import { WatchBuilder } from "./watch.ts";

export abstract class KeyView {
  /** The prefix of all keys in this namespace. */
  readonly prefix: Buffer;
  /** The raw KV service, which ignores the namespace. */
  readonly kv: KVClient;
  /** @internal */
  readonly pool: Pool;
  /** @internal */
  readonly space: ByteSpace;

  /** @internal */
  constructor(pool: Pool, prefix: Buffer) {
    this.pool = pool;
    this.prefix = prefix;
    this.space = new ByteSpace(prefix);
    this.kv = new KVClient(pool);
  }

  /** Builds a read of one key. */
  get(key: string | Buffer): SingleRangeBuilder {
    return new SingleRangeBuilder(this.kv, this.space, key);
  }

  /** Builds a read of several keys. */
  getAll(): MultiRangeBuilder {
    return new MultiRangeBuilder(this.kv, this.space);
  }

  /** Builds a write. */
  put(key: string | Buffer): PutBuilder {
    return new PutBuilder(this.kv, this.space, key);
  }

  /** Builds a deletion. */
  delete(): DeleteBuilder {
    return new DeleteBuilder(this.kv, this.space);
  }

  /** Builds a transaction. Nothing is sent before `commit()`. */
  if(
    key: string | Buffer,
    column: keyof typeof COMPARE_TARGETS,
    cmp: keyof typeof COMPARATORS,
    value: string | Buffer | number,
  ): ComparatorBuilder {
    return new ComparatorBuilder(this.kv, this.space).and(key, column, cmp, value);
  }

  /** Builds a watch. */
  watch(): WatchBuilder {
    return new WatchBuilder(this.pool, this.space);
  }

  /** Grants a lease of `ttl` seconds, which is renewed until it is released or revoked. */
  lease(ttl: number, options?: ILeaseOptions): Lease {
    return new Lease(this.pool, this.space, ttl, options);
  }
}
