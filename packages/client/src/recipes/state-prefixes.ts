/**
 * A recipe NAME keeps its state under `__NAME/`, within the caller's namespace. So callers that share the keys under
 * NAME/ disagree on where that state is, if their namespaces divide the name differently:
 *
 *     namespace   name           shared keys     state
 *     ""          pay/nightly    pay/nightly/    __pay/nightly/
 *     pay/        nightly        pay/nightly/    pay/__nightly/
 *
 * No one place suits both. The first is beyond a role for the namespace, and a lasting key in the second blocks the lock
 * `pay`. So each caller also looks for state where the others would put it, as far as its role allows.
 */
import { AccessError } from "../errors.ts";
import { KeySpace } from "../keys/key-space.ts";
import { Store } from "../store.ts";

/** Matches what precedes and follows a place within a word. Bytes beyond ASCII count as letters. */
const WITHIN_WORD = /^[a-z\d\x80-\xff]{2}$/i;

/** Returns the state's namespace for each other way to divide the full name, except within a word. */
export function otherStatePrefixes(store: Store, name: string): Store[] {
  const shared = Buffer.from(store.space.key(`${name}/`)).toString("latin1");
  const ownAt = shared.length - Buffer.byteLength(`${name}/`);

  const prefixes: Store[] = [];
  for (let at = 0; at < shared.length - 1; at++) {
    if (at === ownAt || (at > 0 && WITHIN_WORD.test(shared.slice(at - 1, at + 1)))) continue;

    const prefix = Buffer.from(`${shared.slice(0, at)}__${shared.slice(at)}`, "latin1");
    prefixes.push(new Store(store.core, new KeySpace(prefix)));
  }
  return prefixes;
}

/** Resolves with the result of a call on another prefix, or with undefined if the caller's role does not reach there. */
export async function ifPermitted<Result>(call: Promise<Result>): Promise<Result | undefined> {
  try {
    return await call;
  } catch (error) {
    if (isDenied(error)) return undefined;
    throw error;
  }
}

export function isDenied(error: unknown): boolean {
  return error instanceof AccessError && error.code === "PERMISSION_DENIED";
}
