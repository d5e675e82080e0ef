/**
 * Records a revision's metadata (time, user, client address and request type) from the header of the entry that created
 * it. Like all applied state, it depends only on the entry.
 */
import { RaftOp, type RaftRequestView } from "@quorate/api";
import type { RevisionMetadataTable, RevisionRequestKind } from "@quorate/mvcc";
import { compareBytes, NO_BYTES } from "@quorate/platform";

/** The maximum size of a recorded user name. Longer names are truncated. */
const TEXT_BYTES_MAX = 128;

export class RevisionMetadataRecorder {
  readonly #stamps: RevisionMetadataTable;
  readonly #user = new CachedText();
  readonly #address = new CachedText();

  constructor(stamps: RevisionMetadataTable) {
    this.#stamps = stamps;
  }

  /**
   * Records the metadata of `revision`, taken from the request that created the revision. Hot path: called once per
   * write.
   */
  stamp(revision: number, request: RaftRequestView): void {
    const { buffer, op, timeMs, addressStart, addressEnd } = request;
    // A revocation without a client address is a lease expiry, which the leader proposes as root.
    if (op === RaftOp.LeaseRevoke && timeMs > 0 && addressStart === addressEnd) {
      this.#stamps.add(revision, timeMs, "", "", "lease-expiry");
      return;
    }
    const user = this.#user.of(buffer, request.usernameStart, request.usernameEnd);
    this.#stamps.add(revision, timeMs, user, this.#address.of(buffer, addressStart, addressEnd), requestOf(op));
  }
}

function requestOf(op: RaftOp): RevisionRequestKind {
  if (op === RaftOp.Put) return "put";
  if (op === RaftOp.Txn) return "txn";
  return op === RaftOp.DeleteRange ? "delete" : "lease-revoke";
}

/**
 * Decodes a string only if its bytes differ from those of the previous string, because consecutive writes often come
 * from the same client.
 */
class CachedText {
  #bytes: Uint8Array = NO_BYTES;
  #text = "";

  of(buffer: Uint8Array, start: number, end: number): string {
    const cut = Math.min(end, start + TEXT_BYTES_MAX);
    if (compareBytes(this.#bytes, 0, this.#bytes.length, buffer, start, cut) !== 0) {
      const bytes = Buffer.from(buffer.subarray(start, cut));
      this.#bytes = bytes;
      this.#text = bytes.toString();
    }
    return this.#text;
  }
}
