/**
 * The witness as part of the membership, and its JSON in the table `members` and in the context of a ConfChange:
 *
 *   {"id":"witness 8e9e05c52164694d","location":"…","voterCount":2,"sequence":17}
 *
 * A member's `id` is a number. A witness's is a string, so that a decoder of members fails instead of taking the
 * witness for a member.
 */
import { idText } from "./member-id.ts";
import { MalformedMember } from "./member-json.ts";

/** A voter that is only a record on shared storage (decision 0017). It is not in the member list. */
export interface Witness {
  readonly id: bigint;
  /** Where the record is stored. Only the process around the member interprets it. */
  readonly location: string;
  /** The even number of voting members that the witness complements. */
  readonly voterCount: number;
  /** The record has had at least this sequence number, so a lower one shows a rollback. */
  readonly sequence: number;
}

const PREFIX = '{"id":"witness ';

export function encodeWitness({ id, location, voterCount, sequence }: Witness): string {
  return JSON.stringify({ id: `witness ${idText(id)}`, location, voterCount, sequence });
}

/** True if an encoded ConfChange has a witness as its context. The change need not be well-formed. */
export function mentionsWitness(change: Uint8Array): boolean {
  return Buffer.from(change).includes(PREFIX);
}

/** Returns null if the text does not claim to be a witness. Throws {@link MalformedMember} if it is a malformed one. */
export function decodeWitness(text: string): Witness | null {
  if (!text.startsWith(PREFIX)) return null;
  let fields: Record<string, unknown>;
  try {
    fields = JSON.parse(text);
  } catch (cause) {
    throw new MalformedMember("witness is not JSON", { cause });
  }
  const { id, location, voterCount, sequence } = fields;
  const digits = typeof id === "string" ? /^witness ([1-9a-f][0-9a-f]{0,15})$/.exec(id)?.[1] : undefined;
  if (digits === undefined || typeof location !== "string" || !isCount(voterCount) || !isCount(sequence)) {
    throw new MalformedMember("witness lacks a valid id, location, voterCount or sequence");
  }
  return { id: BigInt(`0x${digits}`), location, voterCount, sequence };
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
