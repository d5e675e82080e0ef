/** Writes users and roles as an access file (docs/reference/access-file.md), and words its parts for a diff. */
import { LIMIT_NAMES, type Limits } from "@quorate/api";
import {
  type Access,
  compareRanges,
  FIRST_KEY,
  type Grant,
  isSingleKey,
  type KeyRange,
  keyToBytes,
  NO_END,
  prefixRange,
  type Role,
} from "@quorate/changes/access";
import { IMPLICIT_KEY_LENGTH_MAX, yamlFlowScalar } from "@quorate/key-files/writer";
import { formatLimit } from "./limit-values.ts";

/** An export's first line. Without the last one, the export was cut off. */
export const HEADER = "# quorate access export";
export const TRAILER = "# end of quorate access export";

/** The fields of a role that list keys, and what they allow. */
export const GRANT_FIELDS = {
  read: { mayRead: true, mayWrite: false },
  write: { mayRead: true, mayWrite: true },
  "write-only": { mayRead: false, mayWrite: true },
} as const;
export type GrantField = keyof typeof GRANT_FIELDS;

/** A longer list gets a line for each element, which keeps the diffs of git short. */
const INLINE_LIST_LENGTH_MAX = 100;

export function writeAccessFile({ roles, users }: Access): string {
  const roleLines = [...roles].flatMap(([name, role]) => entryLines(name, roleBody(role)));
  const userLines = [...users].flatMap(([name, held]) => entryLines(name, listBody(held.map(formatName))));
  const lines = [...entryLines("roles", mappingBody(roleLines)), ...entryLines("users", mappingBody(userLines))];
  return `${[HEADER, ...lines, TRAILER].join("\n")}\n`;
}

/** Returns one phrase for each thing that a role says, such as "write pay/" or "storage 500MB". */
export function describeRole({ grants, mayObserve, limits }: Role): string[] {
  return [
    ...grants.map((grant) => `${fieldOfGrant(grant)} ${formatRange(grant)}`),
    ...(mayObserve ? ["observe"] : []),
    ...formatLimits(limits).map(([name, value]) => `${name} ${value}`),
  ];
}

export function formatName(name: string): string {
  return yamlFlowScalar(Buffer.from(name));
}

/** Returns the prefix that has exactly these keys, or null. */
export function prefixOfRange(range: KeyRange): string | null {
  const prefix = range.from === FIRST_KEY && range.to === NO_END ? "" : range.from;
  return compareRanges(prefixRange(prefix), range) === 0 ? prefix : null;
}

/** A value on its name's line, or the lines below it. */
type Body = string | readonly string[];

function entryLines(name: string, body: Body): string[] {
  const scalar = formatName(name);
  const head = scalar.length > IMPLICIT_KEY_LENGTH_MAX ? [`? ${scalar}`, ":"] : [`${scalar}:`];
  if (typeof body === "string") return head.with(-1, `${head.at(-1)} ${body}`);
  return [...head, ...body.map((line) => `  ${line}`)];
}

function mappingBody(lines: readonly string[]): Body {
  return lines.length === 0 ? "{}" : lines;
}

function listBody(elements: readonly string[]): Body {
  const inline = `[${elements.join(", ")}]`;
  return inline.length <= INLINE_LIST_LENGTH_MAX ? inline : elements.map((element) => `- ${element}`);
}

function roleBody({ grants, mayObserve, limits }: Role): Body {
  const byField = Map.groupBy(grants, fieldOfGrant);
  const lines = (Object.keys(GRANT_FIELDS) as GrantField[]).flatMap((field) => {
    const listed = byField.get(field);
    return listed === undefined ? [] : entryLines(field, listBody(listed.map(formatRange)));
  });
  if (mayObserve) lines.push("observe: true");

  const pairs = formatLimits(limits).map(([name, value]) => `${name}: ${value}`);
  if (pairs.length > 0) lines.push(`limits: { ${pairs.join(", ")} }`);
  return mappingBody(lines);
}

function formatLimits(limits: Limits): (readonly [name: string, value: string])[] {
  return LIMIT_NAMES.filter((name) => limits[name] !== undefined).map((name) => [
    name,
    formatLimit(name, limits[name]!),
  ]);
}

function fieldOfGrant({ mayRead, mayWrite }: Grant): GrantField {
  if (!mayWrite) return "read";
  return mayRead ? "write" : "write-only";
}

function formatRange(range: KeyRange): string {
  const prefix = prefixOfRange(range);
  if (prefix !== null) return formatKey(prefix);
  if (isSingleKey(range)) return `{ key: ${formatKey(range.from)} }`;
  if (range.to === NO_END) return `{ from: ${formatKey(range.from)} }`;
  return `{ from: ${formatKey(range.from)}, to: ${formatKey(range.to)} }`;
}

function formatKey(key: string): string {
  return yamlFlowScalar(keyToBytes(key));
}
