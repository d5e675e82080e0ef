/**
 * The public key of each member, as this member saw it when it dialed that member's peer URL. A rotation pins these
 * keys. They are stored, because a member may be down when a rotation begins.
 *
 * Invariant: the first key seen for a member ID is never replaced. Whoever has the old CA key and takes over the address
 * of a stopped member can present a valid certificate there, but not with that member's key.
 */

/** A small file that is replaced atomically. Both methods may throw system errors. */
export interface KeysFile {
  /** Returns null if the file is missing. */
  read(): string | null;
  write(text: string): void;
}

export class MemberKeys {
  readonly #file: KeysFile;
  #keys: ReadonlyMap<string, string>;
  /** The members that presented another key than the stored one when they were last dialed. */
  readonly #changed = new Set<string>();

  /** A corrupt file counts as empty, so the keys are recorded again as the members are dialed. */
  constructor(file: KeysFile) {
    this.#file = file;
    const lines = (file.read() ?? "").matchAll(/^\s*([0-9a-f]{1,16}) ([0-9a-f]{32})\s*$/gm);
    this.#keys = new Map([...lines].map(([, id, key]) => [id!, key!]));
  }

  /** Returns the fingerprint of the member's key; empty if it is unknown. */
  keyOf(id: string): string {
    return this.#keys.get(id) ?? "";
  }

  hasChanged(id: string): boolean {
    return this.#changed.has(id);
  }

  /** Records the key that a member presented, and forgets the keys of removed members. */
  record(id: string, key: string, isRemoved: (id: string) => boolean): void {
    const known = this.#keys.get(id);
    if (known === key) this.#changed.delete(id);
    else if (known !== undefined) this.#changed.add(id);
    else {
      const keys = new Map([...this.#keys].filter(([each]) => !isRemoved(each))).set(id, key);
      this.#file.write([...keys].map((entry) => `${entry.join(" ")}\n`).join(""));
      this.#keys = keys;
    }
  }
}
