/**
 * The public key of each member, as this member saw it when it dialed that member's peer URL. A rotation pins these
 * keys. They are stored, because a member may be down when a rotation begins.
 *
 * Invariant: the first key seen for a member ID is never replaced. An attacker with the old CA key who takes over the address
 * of a stopped member can present a valid certificate there, but not with that member's key.
 */
import { assert } from "@quorate/platform";

/** A small file that is replaced atomically. Both methods may throw system errors. */
export interface KeysFile {
  /** Returns null if the file is missing. */
  read(): string | null;
  write(text: string): void;
}

interface SeenKey {
  readonly key: string;
  /** True if the member presented another key when it was last dialed. A rotation that pinned `key` would lock it out. */
  readonly hasChanged: boolean;
}

export class MemberKeys {
  readonly #file: KeysFile;
  #keys: ReadonlyMap<string, SeenKey>;

  /** A corrupt file counts as empty, so the keys are recorded again as the members are dialed. */
  constructor(file: KeysFile) {
    this.#file = file;
    const lines = (file.read() ?? "").matchAll(/^\s*([0-9a-f]{1,16}) ([0-9a-f]{32})( changed)?\s*$/gm);
    this.#keys = new Map([...lines].map(([, id, key, mark]) => [id!, { key: key!, hasChanged: mark !== undefined }]));
  }

  /** Returns the fingerprint of the member's key; empty if it is unknown. */
  keyOf(id: string): string {
    return this.#keys.get(id)?.key ?? "";
  }

  hasChanged(id: string): boolean {
    return this.#keys.get(id)?.hasChanged === true;
  }

  /** Records the key that a member presented, and forgets the keys of removed members. */
  record(id: string, presented: string, isRemoved: (id: string) => boolean): void {
    const known = this.#keys.get(id);
    const key = known?.key ?? presented;
    const hasChanged = key !== presented;
    if (known?.hasChanged === hasChanged) return;
    const keys = new Map([...this.#keys].filter(([each]) => !isRemoved(each))).set(id, { key, hasChanged });
    for (const [each, seen] of keys)
      assert((this.keyOf(each) || seen.key) === seen.key, "a member keeps its first key");
    this.#file.write(
      [...keys].map(([each, seen]) => `${each} ${seen.key}${seen.hasChanged ? " changed" : ""}\n`).join(""),
    );
    this.#keys = keys;
  }
}
