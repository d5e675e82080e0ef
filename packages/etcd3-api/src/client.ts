/** The entry points of the etcd3-compatible API: `Etcd3` and `Namespace`. */
import { unrefPlatform } from "@quorate/client/machine";
import { Role, User } from "./auth.ts";
import type { ICallable } from "./call-context.ts";
import { Election } from "./election.ts";
import { KeyView } from "./key-view.ts";
import { Lock } from "./lock.ts";
import { type IOptions, tlsFor } from "./options.ts";
import { Pool } from "./pool.ts";
import { type Rangable, Range, toBuffer } from "./range.ts";
import { AuthClient } from "./services/auth.ts";
import { ClusterClient } from "./services/cluster.ts";
import { LeaseClient } from "./services/lease.ts";
import { MaintenanceClient } from "./services/maintenance.ts";
import { WatchClient } from "./services/watch.ts";
import { type ISTMOptions, Isolation, SoftwareTransaction } from "./stm.ts";

/**
 * A view of the keys under a prefix, which is added to requests and removed from results.
 *
 * @example
 * const users = client.namespace("users/");
 * await users.put("ann").value("1");   // writes users/ann
 */
export class Namespace extends KeyView {
  readonly leaseClient: LeaseClient;
  readonly watchClient: WatchClient;

  /** @internal */
  constructor(pool: Pool, prefix: Buffer) {
    super(pool, prefix);
    this.leaseClient = new LeaseClient(pool);
    this.watchClient = new WatchClient(pool);
  }

  /** Returns a lock on `key`. Its `acquire` method fails instead of waiting if the lock is held. */
  lock(key: string | Buffer): Lock {
    return new Lock(this, key);
  }

  /** Returns a software transaction (STM), which runs a function atomically. */
  stm(options?: Partial<ISTMOptions>): SoftwareTransaction {
    const defaults = { retries: 3, prefetch: [], isolation: Isolation.SerializableSnapshot };
    return new SoftwareTransaction(this.kv, this.space, { ...defaults, ...options });
  }

  range(r: Rangable): Range {
    return Range.from(r);
  }

  /** Returns the namespace `prefix` nested in this one. */
  namespace(prefix: string | Buffer): Namespace {
    return new Namespace(this.pool, Buffer.concat([this.prefix, toBuffer(prefix)]));
  }

  /** Returns an election. `ttl` is the number of seconds after which a dead leader is replaced. Default: 60. */
  election(name: string, ttl?: number): Election {
    return new Election(this.namespace(`${Election.prefix}/${name}/`), name, ttl);
  }
}

/**
 * The client: all keys, and the Auth, Cluster and Maintenance services.
 *
 * @example
 * const client = new Etcd3({ hosts: "http://localhost:2379" });
 * await client.put("greeting").value("hello");
 * console.log(await client.get("greeting").string());
 */
export class Etcd3 extends Namespace {
  readonly auth: AuthClient;
  readonly maintenance: MaintenanceClient;
  readonly cluster: ClusterClient;

  /**
   * Creates the client without connecting. The connection is opened by the first request. Default host: 127.0.0.1:2379.
   */
  constructor(options: IOptions = {} as IOptions) {
    const { platform, eventLoopRefs } = unrefPlatform(tlsFor(options));
    super(new Pool(platform, eventLoopRefs, options), Buffer.alloc(0));
    this.auth = new AuthClient(this.pool);
    this.maintenance = new MaintenanceClient(this.pool);
    this.cluster = new ClusterClient(this.pool);
  }

  async getRoles(): Promise<Role[]> {
    return (await this.auth.roleList()).roles.map((role) => this.role(role));
  }

  /** Returns a handle for the role, which need not exist. */
  role(name: string): Role {
    return new Role(this.auth, name);
  }

  async getUsers(): Promise<User[]> {
    return (await this.auth.userList()).users.map((user) => this.user(user));
  }

  /** Returns a handle for the user, who need not exist. */
  user(name: string): User {
    return new User(this.auth, name);
  }

  /**
   * For tests: sends all calls to `callable.exec(service, method, request)` instead of the cluster, until `unmock()`.
   * Leases are not renewed meanwhile.
   *
   * @example
   * client.mock({ exec: async () => ({ kvs: [{ key: Buffer.from("a"), value: Buffer.from("1") }] }) as never });
   */
  mock<T extends Partial<ICallable>>(callable: T): T {
    this.pool.mock(callable);
    return callable;
  }

  unmock(): void {
    this.pool.unmock();
  }

  /** Cancels all calls, watches and lease renewals. Leases are not revoked; they expire. */
  close(): void {
    this.pool.close();
  }
}
