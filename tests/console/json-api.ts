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
  async put(key: string, value: string, lease = "0"): Promise<void> {
    await this.call("/v3/kv/put", { key: base64Of(key), value: base64Of(value), lease });
  }
}

function base64Of(text: string): string {
  return Buffer.from(text).toString("base64");
}
