/** A client for a member's JSON API, with which browser tests set up and inspect data. */

export type Json = Readonly<Record<string, unknown>>;

export class JsonApi {
  readonly #endpoint: string;

  constructor(endpoint: string) {
    this.#endpoint = endpoint;
  }

  /** Calls the API, optionally with a user's auth token. Throws with the response body on an error status. */
  async call<Answer = Json>(path: string, request: Json = {}, token?: string): Promise<Answer> {
    const response = await fetch(`http://${this.#endpoint}${path}`, {
      method: "POST",
      headers: token === undefined ? {} : { authorization: token },
      body: JSON.stringify(request),
    });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return (await response.json()) as Answer;
  }

  /** Puts a key. `lease` is a lease ID in decimal. */
  async put(key: string | Uint8Array, value: string | Uint8Array, lease = "0"): Promise<void> {
    await this.call("/v3/kv/put", { key: base64Of(key), value: base64Of(value), lease });
  }

  /** Puts `count` keys whose names are `prefix` and a number. */
  async putMany(prefix: string, count: number): Promise<void> {
    const perTxn = 128;
    for (let first = 0; first < count; first += perTxn) {
      const success = Array.from({ length: Math.min(perTxn, count - first) }, (_, i) => ({
        request_put: { key: base64Of(`${prefix}${first + i}`), value: base64Of("x") },
      }));
      await this.call("/v3/kv/txn", { success });
    }
  }

  /** Grants a lease that outlasts any test, and returns its ID in decimal. */
  async grantLease(): Promise<string> {
    return (await this.call<{ ID: string }>("/v3/lease/grant", { TTL: 3600 })).ID;
  }

  async revision(): Promise<number> {
    const { header } = await this.call<{ header: { revision: string } }>("/v3/kv/range", { key: base64Of("any") });
    return Number(header.revision);
  }

  /** Returns the keys under a prefix that ends in "/", as "key=value", in the order of their creation. */
  async list(prefix: string, token?: string): Promise<string[]> {
    const range = { key: base64Of(prefix), range_end: base64Of(`${prefix.slice(0, -1)}0`) };
    const request = { ...range, sort_target: "CREATE", sort_order: "ASCEND" };
    const { kvs = [] } = await this.call<{ kvs?: { key: string; value?: string }[] }>("/v3/kv/range", request, token);
    return kvs.map(({ key, value = "" }) => `${Buffer.from(key, "base64")}=${Buffer.from(value, "base64")}`);
  }

  /**
   * Enables authentication, with the users root and ann, whose password is "secret". Ann's role, also "ann", may read and
   * write under `prefix`, which ends in "/". Returns a token of root.
   */
  async enableAuthentication(prefix: string): Promise<string> {
    const perm = { permType: "READWRITE", key: base64Of(prefix), range_end: base64Of(`${prefix.slice(0, -1)}0`) };
    await this.call("/v3/auth/role/add", { name: "ann" });
    await this.call("/v3/auth/role/grant", { name: "ann", perm });
    for (const name of ["root", "ann"]) {
      await this.call("/v3/auth/user/add", { name, password: "secret" });
      await this.call("/v3/auth/user/grant", { user: name, role: name });
    }

    await this.call("/v3/auth/enable");
    return (await this.call<{ token: string }>("/v3/auth/authenticate", { name: "root", password: "secret" })).token;
  }
}

function base64Of(content: string | Uint8Array): string {
  return Buffer.from(content).toString("base64");
}
