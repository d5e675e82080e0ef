/** Decodes DNS requests and encodes responses. */
import {
  type Answer,
  AUTHORITATIVE_ANSWER,
  CHECKING_DISABLED,
  decode,
  encode,
  encodingLength,
  type OptAnswer,
  type Question,
  RECURSION_DESIRED,
  TRUNCATED_RESPONSE,
} from "dns-packet";
import { RCODES, type Resolution } from "./resolver.ts";

/** The UDP response size that every client accepts. With EDNS, a client may advertise more. */
const UDP_BYTES = 512;
/** Larger packets are likely to be dropped. */
const UDP_BYTES_MAX = 4_096;
const HEADER_BYTES = 12;
const RESPONSE = 0x8000;
const OPCODE = 0x7800;
const BAD_EDNS_VERSION = 16;

interface Query {
  readonly id: number;
  readonly flags: number;
  readonly question: Question;
  readonly edns: OptAnswer | undefined;
}

/**
 * Returns the response to a request, with the records from `resolve`; undefined if the request is malformed or not a
 * query. A response over `limit` bytes is truncated and flagged. The default limit is the client's UDP size.
 */
export function respond(
  request: Buffer,
  resolve: (question: Question) => Resolution,
  limit?: number,
): Buffer | undefined {
  const query = readQuery(request);
  if (query === undefined) return undefined;
  const { id, flags, question, edns } = query;
  const { rcode, answers = [], authorities = [], additionals = [] } = resolutionOf(query, resolve);
  const isOurs = answers.length + authorities.length > 0;
  const response = {
    type: "response" as const,
    id,
    flags:
      (flags & (OPCODE | RECURSION_DESIRED | CHECKING_DISABLED)) | (isOurs ? AUTHORITATIVE_ANSWER : 0) | (rcode & 15),
    questions: [question],
    answers: [...answers],
    authorities: [...authorities],
    additionals: [...additionals],
  };
  const options: Answer[] = edns ? [{ ...edns, extendedRcode: rcode >> 4, ednsVersion: 0, options: [] }] : [];
  let length = encodingLength(response) + lengthOf(options);
  const space = limit ?? Math.min(Math.max(UDP_BYTES, edns?.udpPayloadSize ?? 0), UDP_BYTES_MAX);
  for (const section of [response.additionals, response.authorities, response.answers]) {
    while (length > space && section.length > 0) {
      length -= lengthOf([section.pop()!]);
      response.flags |= TRUNCATED_RESPONSE;
    }
  }
  response.additionals.push(...options);
  return encode(response);
}

function resolutionOf({ flags, question, edns }: Query, resolve: (question: Question) => Resolution): Resolution {
  if ((flags & OPCODE) !== 0) return { rcode: RCODES.notImplemented };
  if (edns !== undefined && edns.ednsVersion !== 0) return { rcode: BAD_EDNS_VERSION };
  if (question.class !== "IN") return { rcode: RCODES.refused };
  return resolve(question);
}

function readQuery(request: Buffer): Query | undefined {
  if (request.length < HEADER_BYTES || (request.readUInt16BE(2) & RESPONSE) !== 0) return undefined;
  const [questions, answers, authorities, additionals] = [4, 6, 8, 10].map((offset) => request.readUInt16BE(offset));
  // A query has one question, and at most two additional records: EDNS and a signature.
  if (questions !== 1 || answers !== 0 || authorities !== 0 || additionals! > 2) return undefined;
  try {
    const query = decode(request);
    const question = query.questions![0]!;
    const edns = query.additionals!.find((record) => record.type === "OPT");
    // A label with a dot or with invalid UTF-8 decodes to a different name, which re-encoding detects.
    const written = encode({ questions: [question] });
    const isExact = written.subarray(HEADER_BYTES).equals(request.subarray(HEADER_BYTES, written.length));
    return isExact ? { id: query.id!, flags: query.flags!, question, edns } : undefined;
  } catch {
    return undefined;
  }
}

function lengthOf(answers: Answer[]): number {
  return encodingLength({ answers }) - HEADER_BYTES;
}
