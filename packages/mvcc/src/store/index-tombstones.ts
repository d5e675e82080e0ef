/** Makes tombstone records from the key index, for the backend. A key's ID is its slot. */
import { assert } from "@quorate/platform";
import type { DeletedKeys } from "../backend/storage.ts";
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { writeTombstoneHead } from "./key-value.ts";

export class IndexTombstones implements DeletedKeys {
  readonly #index: KeyIndex;

  constructor(index: KeyIndex) {
    this.#index = index;
  }

  copyTombstone(slot: number, into: Uint8Array, at: number): number {
    const keyStart = writeTombstoneHead(into, at, this.#index.keyLength(slot));
    return keyStart + this.#index.copyKey(slot, into, keyStart);
  }

  readTombstone(slot: number, main: number, sub: number, into: Uint8Array, at: number): number {
    // A slot is reused after a compaction. Without this check, a mistake would delete another key on disk.
    assert(this.#hasTombstone(slot, main, sub), "a key is in the index until its tombstone is dropped");
    return this.copyTombstone(slot, into, at);
  }

  #hasTombstone(slot: number, main: number, sub: number): boolean {
    const index = this.#index;
    if (index.keyLength(slot) === 0) return false;

    let node = index.newestAtOrBefore(slot, main);
    while (node !== NONE && index.main(node) === main) {
      if (index.sub(node) === sub) return index.isTombstone(node);
      node = index.older(node);
    }
    return false;
  }
}
