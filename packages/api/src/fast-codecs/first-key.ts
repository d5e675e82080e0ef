/**
 * Finds the key that a Raft entry will look up first, without decoding the entry: the key of a put, or of a
 * transaction's first comparison. The applier uses it to prefetch, so a miss is harmless. Only the canonical encoding is
 * recognized.
 *
 *     22 length │ 0a length key …                                     a put
 *     32 length │ 0a length │ [08 result] [10 target] 1a length key …     a transaction
 */
import { RaftOp } from "./raft-request.ts";

const PUT = (RaftOp.Put << 3) | 2;
const TXN = (RaftOp.Txn << 3) | 2;
const PUT_KEY = 0x0a;
const TXN_COMPARE = 0x0a;
const COMPARE_RESULT = 0x08;
const COMPARE_TARGET = 0x10;
const COMPARE_KEY = 0x1a;

/** The position of an entry's first key. The object is reused for each entry. */
export class FirstKeyView {
  start = 0;
  end = 0;

  /** Returns true if the key is at `data[start, end)`. Keys of 16 KiB or more are not found. Never throws. */
  find(data: Uint8Array): boolean {
    // Only an entry's start is read, and the bounds are checked at the end: a read past the end matches no tag.
    if (data.length === 0 || (data[0] !== PUT && data[0] !== TXN)) return false;
    let at = afterVarint(data, 1);
    if (data[0] === TXN) {
      if (data[at] !== TXN_COMPARE) return false;
      at = afterVarint(data, at + 1);
      if (data[at] === COMPARE_RESULT) at += 2;
      if (data[at] === COMPARE_TARGET) at += 2;
      if (data[at] !== COMPARE_KEY) return false;
    } else if (data[at] !== PUT_KEY) return false;
    const start = afterVarint(data, at + 1);
    if (start > data.length || start > at + 3) return false;
    this.start = start;
    this.end = start + (start === at + 2 ? data[at + 1]! : (data[at + 1]! & 0x7f) | (data[at + 2]! << 7));
    return this.end <= data.length;
  }
}

function afterVarint(data: Uint8Array, start: number): number {
  let at = start;
  while (at < data.length && data[at]! >= 0x80) at++;
  return at + 1;
}
