/** Makes the stamp of a revision from the header of the entry that made it. Like everything applied, it depends on the entry alone. */
import { RaftOp, type RaftRequestView } from "@quorate/api";
import type { RevisionMetadataTable, RevisionRequestKind } from "@quorate/mvcc";
import { compareBytes, NO_BYTES } from "@quorate/platform";

/** Longer names of users are cut. */
const TEXT_BYTES_MAX = 128;

export class RevisionMetadataRecorder {
  readonly #stamps: RevisionMetadataTable;
  readonly #user = new CachedText();
  readonly #address = new CachedText();

  constructor(stamps: RevisionMetadataTable) {
    this.#stamps = stamps;
  }

  /** Hot: once for each write. */
  stamp(revision: number, request: RaftRequestView): void {
    const { buffer, op, timeMs, addressStart, addressEnd } = request;
    // The leader revokes an expired lease in root's name, without a client.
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

/** Decodes a text only if it differs from the one before: writes come in runs from one client. */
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
