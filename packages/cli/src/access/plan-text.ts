/** Words an access plan: as a diff like that of `import`, or as a line of JSON for each role and user. */
import { LIMIT_NAMES } from "@quorate/api";
import {
  type AccessPlan,
  type AccessRefusal,
  type Difference,
  intersectRanges,
  keyToBytes,
  type Role,
  type StoredAccess,
  suspendedUsers,
  writableKeys,
} from "@quorate/changes/access";
import { sizeText } from "@quorate/platform/formats";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError } from "../command/errors.ts";
import { isOpenEnded } from "../desired-state/prefix-operand.ts";
import { counted, displayText, type Output } from "../session/output-format.ts";
import { describeRole, formatName, prefixOfRange } from "./file-writer.ts";

/** Deletions come last, so that they are still on the screen at the question. */
const SIGNS = { create: "+", update: "~", delete: "-" } as const;
type Action = keyof typeof SIGNS;

/** A role or user that differs. */
interface Entry {
  readonly kind: "role" | "user";
  readonly name: string;
  readonly action: Action;
  /** The phrases of a role, or the roles of a user. */
  readonly removed: readonly string[];
  readonly added: readonly string[];
}

export type Counts = Readonly<Record<Action | "same" | "extra", number>>;

const NAMES_SHOWN = 10;

/** Prints the diff, and returns how many roles and users it has. */
export function showAccessDiff(plan: AccessPlan, output: Output): Counts {
  const entries = [
    ...plan.roles.map((difference) => toEntry("role", difference, describeRole)),
    ...plan.users.map((difference) => toEntry("user", difference, (held) => held)),
    ...plan.leftovers.map((name): Entry => ({ kind: "role", name, action: "delete", removed: [], added: [] })),
  ];
  const { create = [], update = [], delete: deleted = [] } = Object.groupBy(entries, ({ action }) => action);
  const ordered = [...create, ...update, ...deleted];
  const extra = plan.extra.roles.length + plan.extra.users.length;
  const counts = { create: create.length, update: update.length, delete: deleted.length, same: plan.sameCount, extra };

  if (output.isJson) output.json([...ordered, { plan: counts }]);
  else output.lines(ordered.flatMap(entryLines).map(printable));
  return counts;
}

function toEntry<Value>(
  kind: Entry["kind"],
  { name, before, after }: Difference<Value>,
  describe: (value: Value) => readonly string[],
): Entry {
  const old = new Set(before === null ? [] : describe(before));
  const now = new Set(after === null ? [] : describe(after));
  const change = after === null ? "delete" : "update";
  const action = before === null ? "create" : change;
  return { kind, name, action, removed: [...old.difference(now)], added: [...now.difference(old)] };
}

function entryLines({ kind, name, action, removed, added }: Entry): string[] {
  const phrase = (text: string): string => (kind === "user" ? `role ${formatName(text)}` : text);
  return [
    `${SIGNS[action]} ${kind} ${formatName(name)}`,
    ...removed.map((text) => `    - ${phrase(text)}`),
    ...added.map((text) => `    + ${phrase(text)}`),
  ];
}

/** Returns sentences about what the diff does not show, or what its author may not have meant. */
export function planNotes(plan: AccessPlan, quotaBytes: number): string[] {
  const notes = [...plan.roles.flatMap(roleNotes), ...sharedStorageNotes(plan)];

  const roles = [...plan.result.roles.values()];
  const storageBytes = roles.reduce((sum, { limits }) => sum + (limits.storage ?? 0), 0);
  if (storageBytes > quotaBytes) {
    notes.push(
      `The storage limits add up to ${sizeText(storageBytes)}, which exceeds the quota of ${sizeText(quotaBytes)}. Together, the roles can still fill the store.`,
    );
  }

  const extra = [
    ...plan.extra.roles.map((name) => `role ${displayText(name)}`),
    ...plan.extra.users.map((name) => `user ${displayText(name)}`),
  ];
  if (extra.length > 0) notes.push(`Not in the input, and kept without --prune: ${listSome(extra)}.`);
  if (plan.users.some(({ after }) => after === null))
    notes.push("A deleted user's password and client files do not come back.");
  if (plan.leftovers.length > 0)
    notes.push("Another apply was interrupted, or still runs. Its temporary roles are deleted.");
  return notes;
}

/** A storage limit closes its keys to every writer, so two limited roles that share keys can stop each other. */
function sharedStorageNotes({ roles: changed, result }: AccessPlan): string[] {
  const changedNames = new Set(changed.map(({ name }) => name));
  const limited = [...result.roles]
    .filter(([, { limits }]) => limits.storage !== undefined)
    .map(([name, role]) => ({ name, keys: writableKeys(role) }));

  return limited.flatMap(({ name, keys }, i) => {
    const sharing = limited
      .slice(i + 1)
      .filter((other) => changedNames.has(name) || changedNames.has(other.name))
      .filter((other) => intersectRanges(keys, other.keys).length > 0);
    if (sharing.length === 0) return [];

    const others = listSome(sharing.map((other) => displayText(other.name)));
    return `Role ${displayText(name)} shares keys with ${others}. When one reaches its storage limit, nobody can add to its keys. Give that limit only to the keys' owner.`;
  });
}

function roleNotes({ name, before, after }: Difference<Role>): string[] {
  if (after === null) return [];

  const role = `Role ${displayText(name)}`;
  const oldPrefixes = new Set(before?.grants.map(prefixOfRange));
  const openEnded = after.grants
    .map(prefixOfRange)
    .flatMap((prefix) => (prefix === null || oldPrefixes.has(prefix) ? [] : [keyToBytes(prefix)]))
    .filter(isOpenEnded);
  const zeroes = LIMIT_NAMES.filter((limit) => after.limits[limit] === 0 && before?.limits[limit] !== 0);
  return [
    ...openEnded.map((prefix) => `${role}: the prefix ${displayText(prefix)} also matches longer names.`),
    ...zeroes.map((limit) => `${role}: 0 allows no ${limit}. Leave it out for no limit.`),
  ];
}

/** Returns a sentence about the suspended users, if there are any. */
export function suspensionNotes(stored: StoredAccess): string[] {
  const names = suspendedUsers(stored).map(displayText);
  return names.length === 0 ? [] : [`Suspended until \`quorate access resume\`: ${listSome(names)}.`];
}

/** Says what to do about authentication that is off. */
export function authOffNote(hasRoot: boolean): string {
  const how = hasRoot ? "Once root has a client file or a password," : "Add the user root with the role root. Then";
  return `Authentication is off, so roles, limits and suspensions do nothing. ${how} \`quorate ctl auth enable\` turns it on.`;
}

export function refusalError({ kind, user }: AccessRefusal, isCallerKnown: boolean): CommandError {
  const name = displayText(user);
  const refuse = (reason: string, hint: string): CommandError =>
    new CommandError(`nothing was changed, because the plan would ${reason}`, { hint });

  if (kind === "demotes-root") return refuse("take the role root from the user root", "write `root: [root]`");
  if (kind === "resumes") {
    return refuse(`give the role root to ${name}, which ends its suspension`, "`quorate access resume` comes first");
  }
  const caller = isCallerKnown ? "its caller" : "who may be its caller";
  return refuse(`take the role root from ${name}, ${caller}`, "keep that user's role root, or apply the file as root");
}

function listSome(names: readonly string[]): string {
  const shown = names.slice(0, NAMES_SHOWN).join(", ");
  return names.length <= NAMES_SHOWN ? shown : `${shown}, and ${counted(names.length - NAMES_SHOWN, "other")}`;
}
