/** Users and roles (RBAC). */
import type { CallOptions } from "./calls.ts";
import { Range } from "./range.ts";
import type { AuthClient, Permission } from "./services/auth.ts";

/** A permission on one key or a range. */
export type IPermissionRequest =
  { permission: keyof typeof Permission; range: Range } | { permission: keyof typeof Permission; key: Buffer | string };

export interface IPermissionResult {
  permission: keyof typeof Permission;
  range: Range;
}

function rangeOf(request: IPermissionRequest): Range {
  return "key" in request ? new Range(request.key) : request.range;
}

export class Role {
  readonly name: string;
  readonly #auth: AuthClient;

  /** @internal */
  constructor(auth: AuthClient, name: string) {
    this.#auth = auth;
    this.name = name;
  }

  async create(options?: CallOptions): Promise<this> {
    await this.#auth.roleAdd({ name: this.name }, options);
    return this;
  }

  async delete(options?: CallOptions): Promise<this> {
    await this.#auth.roleDelete({ role: this.name }, options);
    return this;
  }

  /** Revokes permissions from the role. */
  async revoke(req: IPermissionRequest | IPermissionRequest[], options?: CallOptions): Promise<this> {
    for (const { start, end } of [req].flat().map(rangeOf)) {
      await this.#auth.roleRevokePermission({ role: this.name, key: start, range_end: end }, options);
    }
    return this;
  }

  /** Grants permissions to the role. */
  async grant(req: IPermissionRequest | IPermissionRequest[], options?: CallOptions): Promise<this> {
    for (const request of [req].flat()) {
      const { start, end } = rangeOf(request);
      const perm = { permType: request.permission, key: start, range_end: end };
      await this.#auth.roleGrantPermission({ name: this.name, perm }, options);
    }
    return this;
  }

  async permissions(options?: CallOptions): Promise<IPermissionResult[]> {
    const { perm } = await this.#auth.roleGet({ role: this.name }, options);
    return perm.map(({ permType, key, range_end }) => ({ permission: permType, range: new Range(key, range_end) }));
  }

  /** Grants this role to a user. */
  async addUser(user: string | User, options?: CallOptions): Promise<this> {
    await this.#auth.userGrantRole({ user: nameOf(user), role: this.name }, options);
    return this;
  }

  /** Revokes this role from a user. */
  async removeUser(user: string | User, options?: CallOptions): Promise<this> {
    await this.#auth.userRevokeRole({ name: nameOf(user), role: this.name }, options);
    return this;
  }
}

export class User {
  readonly name: string;
  readonly #auth: AuthClient;

  /** @internal */
  constructor(auth: AuthClient, name: string) {
    this.#auth = auth;
    this.name = name;
  }

  async create(password: string, options?: CallOptions): Promise<this> {
    await this.#auth.userAdd({ name: this.name, password }, options);
    return this;
  }

  async setPassword(password: string, options?: CallOptions): Promise<this> {
    await this.#auth.userChangePassword({ name: this.name, password }, options);
    return this;
  }

  async delete(options?: CallOptions): Promise<this> {
    await this.#auth.userDelete({ name: this.name }, options);
    return this;
  }

  async roles(options?: CallOptions): Promise<Role[]> {
    const { roles } = await this.#auth.userGet({ name: this.name }, options);
    return roles.map((role) => new Role(this.#auth, role));
  }

  async addRole(role: string | Role, options?: CallOptions): Promise<this> {
    await this.#auth.userGrantRole({ user: this.name, role: nameOf(role) }, options);
    return this;
  }

  async removeRole(role: string | Role, options?: CallOptions): Promise<this> {
    await this.#auth.userRevokeRole({ name: this.name, role: nameOf(role) }, options);
    return this;
  }
}

function nameOf(named: string | { readonly name: string }): string {
  return typeof named === "string" ? named : named.name;
}
