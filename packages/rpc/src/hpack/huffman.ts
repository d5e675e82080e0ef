/**
 * The Huffman code of RFC 7541 Appendix B, used by the decoder and the encoder.
 *
 * The code is canonical (codes of one length count upwards in symbol order), so the lengths alone define it and the
 * tables are built from them when the module loads. Decoding walks a state machine four bits at a time: a state is an
 * inner node of the code tree, and each of its sixteen entries packs
 *
 *     bit 17      16       15..8      7..0
 *     │ FAILED │ EMITS │ symbol │ next state │
 *
 * No code is shorter than five bits, so four bits never emit two symbols, and 256 inner nodes number 0..255.
 */

/**
 * The symbols of the Huffman code, grouped by code length and listed in code order. Symbol 256 is EOS (end of string).
 */
const SYMBOLS_BY_LENGTH: readonly (readonly [bits: number, symbols: readonly number[]])[] = [
  [5, [48, 49, 50, 97, 99, 101, 105, 111, 115, 116]],
  [
    6,
    [32, 37, 45, 46, 47, 51, 52, 53, 54, 55, 56, 57, 61, 65, 95, 98, 100, 102, 103, 104, 108, 109, 110, 112, 114, 117],
  ],
  [7, [58, ...span(66, 87), 89, 106, 107, 113, 118, 119, 120, 121, 122]],
  [8, [38, 42, 44, 59, 88, 90]],
  [10, [33, 34, 40, 41, 63]],
  [11, [39, 43, 124]],
  [12, [35, 62]],
  [13, [0, 36, 64, 91, 93, 126]],
  [14, [94, 125]],
  [15, [60, 96, 123]],
  [19, [92, 195, 208]],
  [20, [128, 130, 131, 162, 184, 194, 224, 226]],
  [21, [153, 161, 167, 172, 176, 177, 179, 209, 216, 217, 227, 229, 230]],
  [
    22,
    [
      129, 132, 133, 134, 136, 146, 154, 156, 160, 163, 164, 169, 170, 173, 178, 181, 185, 186, 187, 189, 190, 196, 198,
      228, 232, 233,
    ],
  ],
  [
    23,
    [
      1, 135, 137, 138, 139, 140, 141, 143, 147, 149, 150, 151, 152, 155, 157, 158, 165, 166, 168, 174, 175, 180, 182,
      183, 188, 191, 197, 231, 239,
    ],
  ],
  [24, [9, 142, 144, 145, 148, 159, 171, 206, 215, 225, 236, 237]],
  [25, [199, 207, 234, 235]],
  [26, [192, 193, 200, 201, 202, 205, 210, 213, 218, 219, 238, 240, 242, 243, 255]],
  [27, [203, 204, 211, 212, 214, 221, 222, 223, 241, 244, 245, 246, 247, 248, 250, 251, 252, 253, 254]],
  [28, [...span(2, 8), 11, 12, ...span(14, 21), ...span(23, 31), 127, 220, 249]],
  [30, [10, 13, 22, 256]],
];

const END_OF_STRING = 256;
const EMITS = 1 << 16;
const FAILED = 1 << 17;

const CODES = new Uint32Array(257);
const LENGTHS = new Uint8Array(257);
/**
 * Holds 1 for each decoder state in which a string may end: the root of the code tree, and the nodes reached from the
 * root by up to seven 1-bits, which are padding.
 */
const MAY_END = new Uint8Array(256);
const transitions: Uint32Array = buildTransitions();

/** Returns the Huffman-encoded length of `text` (one byte per character), in bytes. */
export function huffmanLength(text: string): number {
  let bits = 0;
  for (let i = 0; i < text.length; i++) bits += LENGTHS[text.charCodeAt(i)]!;
  return (bits + 7) >>> 3;
}

/**
 * Writes the Huffman encoding of `text` (one byte per character) at `at`, and returns the offset after it. `into` must
 * have space for `huffmanLength` bytes.
 */
export function huffmanEncode(text: string, into: Uint8Array, at: number): number {
  let pending = 0;
  let pendingBits = 0;
  let position = at;
  for (let i = 0; i < text.length; i++) {
    const symbol = text.charCodeAt(i);
    let bits = LENGTHS[symbol]!;
    const code = CODES[symbol]!;
    // A code has up to 30 bits, and up to 7 bits are still pending. Write a long code in two parts, so that each part
    // fits 32-bit arithmetic.
    if (bits > 16) {
      bits -= 16;
      pending = (pending << bits) | (code >>> 16);
      pendingBits += bits;
      while (pendingBits >= 8) {
        pendingBits -= 8;
        into[position++] = pending >>> pendingBits;
      }
      bits = 16;
    }
    pending = ((pending & 0xff) << bits) | (code & ((1 << bits) - 1));
    pendingBits += bits;
    while (pendingBits >= 8) {
      pendingBits -= 8;
      into[position++] = pending >>> pendingBits;
    }
  }
  if (pendingBits > 0) into[position++] = (pending << (8 - pendingBits)) | (0xff >>> pendingBits);
  return position;
}

/**
 * Huffman-decodes `from[start, end)` to the start of `into`, which must have space for 8/5 of the encoded length.
 * Returns the number of bytes written. Returns -1 for input that RFC 7541 forbids: EOS within the string, more than
 * seven bits of padding, or a 0-bit in the padding.
 */
export function huffmanDecode(from: Uint8Array, start: number, end: number, into: Uint8Array): number {
  let state = 0;
  let written = 0;
  for (let i = start; i < end; i++) {
    const byte = from[i]!;
    let entry = transitions[(state << 4) | (byte >>> 4)]!;
    if (entry >= EMITS) {
      if (entry >= FAILED) return -1;
      into[written++] = entry >>> 8;
    }
    entry = transitions[((entry & 0xff) << 4) | (byte & 15)]!;
    if (entry >= EMITS) {
      if (entry >= FAILED) return -1;
      into[written++] = entry >>> 8;
    }
    state = entry & 0xff;
  }
  return MAY_END[state] === 1 ? written : -1;
}

function span(first: number, last: number): number[] {
  return Array.from({ length: last - first + 1 }, (_, i) => first + i);
}

function buildTransitions(): Uint32Array {
  let code = 0;
  let previousBits = 0;
  // The Huffman code tree. The children of node n are at [2n] and [2n+1]. Each element is an inner node's number, or
  // ~symbol for a leaf.
  const children: number[] = [0, 0];
  let nodes = 1;
  for (const [bits, symbols] of SYMBOLS_BY_LENGTH) {
    code *= 2 ** (bits - previousBits);
    previousBits = bits;
    for (const symbol of symbols) {
      CODES[symbol] = code;
      LENGTHS[symbol] = bits;
      let node = 0;
      for (let bit = bits - 1; bit > 0; bit--) {
        const slot = node * 2 + ((code >>> bit) & 1);
        if (children[slot] === 0) {
          children[slot] = nodes;
          children.push(0, 0);
          nodes++;
        }
        node = children[slot]!;
      }
      children[node * 2 + (code & 1)] = ~symbol;
      code++;
    }
  }
  const byBit = Uint32Array.from(children, (child) => {
    if (child >= 0) return child;
    return ~child === END_OF_STRING ? FAILED : EMITS | (~child << 8);
  });
  const byPair = new Uint32Array(nodes * 4);
  for (let at = 0; at < byBit.length; at++) join(byBit, at, 2, byPair);
  const table = new Uint32Array(nodes * 16);
  for (let at = 0; at < byPair.length; at++) join(byPair, at, 4, table);
  for (let node = 0, depth = 0; depth < 8; depth++) {
    MAY_END[node] = 1;
    node = children[node * 2 + 1]!;
  }
  return table;
}

/**
 * Builds the Huffman decoder's state transitions for twice as many input bits as `table` covers. It combines the
 * transition `table[at]` with each of the `width` transitions of its target state.
 *
 * The alternative is to walk the code tree for every entry. That would trigger V8's optimizing compiler, which costs 5
 * MB in a process that does not otherwise need it.
 */
function join(table: Uint32Array, at: number, width: number, into: Uint32Array): void {
  const first = table[at]!;
  const next = (first & 0xff) * width;
  for (let i = 0; i < width; i++) into[at * width + i] = (first & ~0xff) | table[next + i]!;
}
