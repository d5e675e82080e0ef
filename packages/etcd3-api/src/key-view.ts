/** What can be done with the keys of a namespace. Locks and elections stand on it; programs use it as Namespace. */

import { type ILeaseOptions, Lease } from "./lease.ts";
import type { Pool } from "./pool.ts";
import { ByteSpace } from "./range.ts";
import { DeleteBuilder, MultiRangeBuilder, PutBuilder, SingleRangeBuilder } from "./request-builders.ts";
import { KVClient } from "./services/kv.ts";
import { type COMPARATORS, type COMPARE_TARGETS, ComparatorBuilder } from "./transaction.ts";
import { WatchBuilder } from "./watch.ts";

export abstract class KeyView {
  /** What all keys of this namespace begin with. */
  readonly prefix: Buffer;
  /** etcd's methods for keys. They know nothing of namespaces. */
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

  /** Starts to read one key. */
  get(key: string | Buffer): SingleRangeBuilder {
    return new SingleRangeBuilder(this.kv, this.space, key);
  }

  /** Starts to read several keys. */
  getAll(): MultiRangeBuilder {
    return new MultiRangeBuilder(this.kv, this.space);
  }

  /** Starts to write a key. */
  put(key: string | Buffer): PutBuilder {
    return new PutBuilder(this.kv, this.space, key);
  }

  /** Starts to delete keys. */
  delete(): DeleteBuilder {
    return new DeleteBuilder(this.kv, this.space);
  }

  /** Starts a transaction. It does nothing before its `commit()`. */
  if(
    key: string | Buffer,
    column: keyof typeof COMPARE_TARGETS,
    cmp: keyof typeof COMPARATORS,
    value: string | Buffer | number,
  ): ComparatorBuilder {
    return new ComparatorBuilder(this.kv, this.space).and(key, column, cmp, value);
  }

  /** Starts to watch keys. */
  watch(): WatchBuilder {
    return new WatchBuilder(this.pool, this.space);
  }

  /** A lease that lives `ttl` seconds, and is renewed until it is released or revoked. */
  lease(ttl: number, options?: ILeaseOptions): Lease {
    return new Lease(this.pool, this.space, ttl, options);
  }
}
