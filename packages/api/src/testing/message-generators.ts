/**
 * Generates random messages from the field tables for property tests, biased toward the edge cases that break codecs.
 */

import * as fc from "fast-check";
import type { Field, MessageType } from "../messages/index.ts";

const SAFE_MAX = Number.MAX_SAFE_INTEGER;

/**
 * The settings of all property tests in this package. The seed is fixed, so that a failure reproduces on every machine.
 */
export const parameters: { seed: number; numRuns: number } = { seed: 20_240_131, numRuns: 300 };

/**
 * Generates keys and values: empty, short, and with lengths near the points where the length's varint needs another
 * byte.
 */
export const someBytes: fc.Arbitrary<Buffer> = fc
  .oneof(
    { weight: 6, arbitrary: fc.uint8Array({ maxLength: 12 }) },
    { weight: 1, arbitrary: fc.uint8Array({ minLength: 120, maxLength: 140 }) },
  )
  .map((bytes) => Buffer.from(bytes));

export const someString: fc.Arbitrary<string> = fc.string({ unit: "grapheme", maxLength: 12 });

/** Generates a number from 0 to 2^53 - 1, often near a point where its varint needs another byte. */
export const someNumber: fc.Arbitrary<number> = fc.oneof(
  fc.constantFrom(0, 1, 127, 128, 16383, 16384, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 49, SAFE_MAX - 1),
  fc.maxSafeNat(),
);

const someSigned: fc.Arbitrary<number> = fc.oneof(
  someNumber,
  someNumber.map((value) => (value === 0 ? 0 : -value)),
);

/**
 * Generates values for int64 fields that are clamped to ±(2^53 - 1) when decoded (see Reader.bound). Those two extremes
 * stand for the limits of int64.
 */
const someBound: fc.Arbitrary<number> = fc.oneof(someSigned, fc.constantFrom(SAFE_MAX, -SAFE_MAX));

export const someId: fc.Arbitrary<bigint> = fc.oneof(
  fc.constantFrom(0n, 1n, -1n, 2n ** 53n, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n)),
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
);

export const someUid: fc.Arbitrary<bigint> = someId.map((value) => BigInt.asUintN(64, value));

/** Any message of the type, nested up to `depth`. */
export function someMessage(type: MessageType<object>, depth = 3): fc.Arbitrary<Record<string, unknown>> {
  const shape: Record<string, fc.Arbitrary<unknown>> = {};
  const unions = new Map<string, Field[]>();
  for (const field of type.fields) {
    if (field.oneof === undefined) shape[field.property] = someField(field, depth);
    else unions.set(field.oneof, [...(unions.get(field.oneof) ?? []), field]);
  }
  const plain = fc.record(shape);
  let out: fc.Arbitrary<Record<string, unknown>> = plain;
  for (const members of unions.values()) {
    const choice = fc.option(
      fc.oneof(
        ...members
          .filter((member) => depth > 0 || member.kind !== "message")
          .map((member) => someValue(member, depth).map((value) => ({ [member.property]: value }))),
        fc.constant({}),
      ),
      { nil: {} },
    );
    const unset = Object.fromEntries(members.map((member) => [member.property, undefined]));
    out = fc.tuple(out, choice).map(([rest, chosen]) => ({ ...rest, ...unset, ...chosen }));
  }
  return out;
}

function someField(field: Field, depth: number): fc.Arbitrary<unknown> {
  if (field.kind === "message" && depth === 0) return fc.constant(field.isRepeated ? [] : undefined);
  if (field.isRepeated) {
    return field.message?.().name.endsWith("Entry") === true
      ? fc.uniqueArray(someValue(field, depth), { maxLength: 3, selector: (entry) => (entry as { key: string }).key })
      : fc.array(someValue(field, depth), { maxLength: 3 });
  }
  return field.kind === "message" ? fc.option(someValue(field, depth), { nil: undefined }) : someValue(field, depth);
}

function someValue(field: Field, depth: number): fc.Arbitrary<unknown> {
  switch (field.kind) {
    case "bytes":
      return someBytes;
    case "string":
      return someString;
    case "bool":
      return fc.boolean();
    case "int64":
      return someSigned;
    case "uint64":
      return someNumber;
    case "bound":
      return someBound;
    case "id":
      return someId;
    case "uid":
      return someUid;
    case "uint32":
      return fc.nat({ max: 2 ** 32 - 1 });
    case "enum":
      return fc.oneof(fc.nat({ max: 4 }), fc.integer());
    case "message":
      return someMessage(field.message!(), depth - 1);
    default:
      return field.kind satisfies never;
  }
}

/** Generates the bytes with a few of them changed, inserted or deleted. */
export function mutated(bytes: fc.Arbitrary<Uint8Array>): fc.Arbitrary<Uint8Array> {
  return fc
    .tuple(
      bytes,
      fc.array(fc.tuple(fc.nat(), fc.nat({ max: 255 }), fc.nat({ max: 2 })), { minLength: 1, maxLength: 3 }),
    )
    .map(([original, edits]) => {
      const out = [...original];
      for (const [where, byte, how] of edits) {
        const at = out.length === 0 ? 0 : where % out.length;
        if (how === 0) out.splice(at, 1, byte);
        else if (how === 1) out.splice(at, 0, byte);
        else out.splice(at, 1);
      }
      return Uint8Array.from(out);
    });
}
