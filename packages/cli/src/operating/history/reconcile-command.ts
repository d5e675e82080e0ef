/** `quorate reconcile`: lists the writes in a diverged member's data directory that its cluster lacks, asks, and applies them. */
import { createHash } from "node:crypto";
import { CompareResult, CompareTarget } from "@quorate/api";
import type { KeyValue } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import type { Copy, Merge } from "@quorate/server/recovery";
import { throwIfBroken } from "@quorate/world";
import { CONSENT_FLAGS, isAgreed } from "../../cluster/consent.ts";
import { openHere } from "../../cluster/recovery-here.ts";
import { CommandError, EXIT } from "../../commands/command-tree.ts";
import { flag } from "../../commands/flags.ts";
import { badArguments, type CtlCommand } from "../../ctl/command.ts";
import { changesOf } from "./changes.ts";
import { counted, Output, word } from "./output.ts";
import { isTooMuch, type Past, rangeOfPrefix, refusalOf, withPast } from "./past.ts";
import { byKeyAndRevision, foldedByKey, type Row, SortedRows } from "./sorted-rows.ts";

export const reconcile: CtlCommand = {
  name: "reconcile",
  summary: "Recovers acknowledged writes that only the member on this machine holds",
  description: `Compares the data directory on this machine with the cluster, and lists the keys that it has changed since
their histories diverged. Then it asks, and applies the last change of each key in a transaction of its own.
A key that the cluster has changed too is a conflict: it is listed with this member's value, and left as it is.
It may be stopped and run again. Users, roles and leases are not recovered.

Afterwards the member moves its data to aside/ in its data directory, and rejoins as a new member.`,
  examples: `quorate reconcile --dry-run
quorate reconcile --data-dir /var/lib/quorate`,
  flags: [
    ...CONSENT_FLAGS,
    flag(
      "data-dir",
      "string",
      "the member's data directory, or a folder in its aside/ (default: the one that is found)",
    ),
    flag("wal-dir", "string", "its WAL, if the member was started with --wal-dir"),
    flag("after-revision", "string", "the last revision that both have in common, if a compaction hides it"),
  ],
  async run(session, operands) {
    const { values } = session;
    if (operands.length > 0) throw badArguments("reconcile takes no arguments", "--data-dir names the data directory");
    const given = values.isSet("after-revision") ? values.text("after-revision") : null;
    if (given !== null && !/^[1-9]\d{0,15}$/.test(given)) throw badArguments("--after-revision takes a revision");
    const directories = ["data-dir", "wal-dir"].filter((name) => values.isSet(name));
    const { site } = await openHere(Object.fromEntries(directories.map((name) => [name, values.text(name)]))).catch(
      fail,
    );
    const plan = new SortedRows<Merge>((a, b) => a.modRevision - b.modRevision || Buffer.compare(a.key, b.key));
    try {
      const copy = await site.read().catch((error: Error) => fail(error, `cannot read ${site.config.dataDirectory}: `));
      await withPast(session, rangeOfPrefix(new Uint8Array(0)), async (past, isJson) => {
        if (isJson) throw badArguments("reconcile has no JSON output");
        const output = new Output(session.surroundings, false);
        const common = given === null ? await findCommonRevision(copy, past) : Number(given);
        await fillPlan(plan, copy, common, past);
        output.lines([
          `${word(Buffer.from(copy.path))} is at revision ${copy.revision}. Its changes after revision ${common} that the cluster lacks:`,
        ]);
        const { changeCount, conflictCount } = show(plan, output);
        output.lines([
          `${counted(changeCount, "change")} to apply, and ${counted(conflictCount, "conflict")} to leave.`,
        ]);
        if (changeCount === 0 && !site.isDiverged) return;
        if (site.isDiverged)
          output.lines(["Afterwards the member keeps its data in aside/, and rejoins as a new member."]);
        if (!(await isAgreed(session))) return;
        output.lines([`Applied ${counted(await apply(plan, past, output), "change")}.`]);
        if (site.isDiverged) site.markMerged();
      });
    } finally {
      plan.close();
      site.close();
    }
  },
};

function fail(error: Error, context = ""): never {
  throwIfBroken(error);
  throw new CommandError(EXIT.error, context + error.message);
}

/** Bounds the memory of the digests. */
const COMPARED_REVISIONS_MAX = 2_000_000;
const DIGEST_BYTES = 6;

async function visitRecords(copy: Copy, visit: (record: KeyValue) => void): Promise<number> {
  const { visitSnapshotRecords } = await import("@quorate/server/offline");
  return (await visitSnapshotRecords(copy.snapshotPath, visit, () => {})).compactRevision;
}

/** Rejects with CommandError if it cannot be known. */
async function findCommonRevision(copy: Copy, past: Past): Promise<number> {
  const { commonRevision } = await import("@quorate/server/recovery");
  const extent = await past.extent();
  const cause = new Error(
    `--after-revision N takes the changes after revision N; the directory is at revision ${copy.revision}. Try it with --dry-run: ` +
      "too low a revision brings back keys that the cluster has deleted",
  );
  if (copy.roster?.clusterId.toString(16) !== extent.clusterId) {
    throw new CommandError(EXIT.error, "the data directory is of another cluster than the one that answers", { cause });
  }
  const lastRevision = Math.min(copy.revision, extent.revision);
  const skipped = Math.max(1, extent.compactRevision, lastRevision - COMPARED_REVISIONS_MAX);
  const [member, cluster] = [new Map<number, number>(), new Map<number, number>()];
  const add = (digests: Map<number, number>, { key, value, version, lease, modRevision }: KeyValue): void => {
    if (modRevision <= skipped || modRevision > lastRevision) return;
    const hash = createHash("sha256").update(`${digests.get(modRevision)} ${version} ${lease} ${key.length} `);
    digests.set(modRevision, hash.update(key).update(value).digest().readUIntBE(0, DIGEST_BYTES));
  };
  const compactRevision = Math.max(skipped, await visitRecords(copy, (record) => add(member, record)));
  for await (const changes of changesOf(past, { firstRevision: compactRevision + 1, lastRevision })) {
    for (const change of changes) add(cluster, change);
  }
  const common = commonRevision(member, cluster, { compactRevision, lastRevision });
  if (common !== null) return common;
  const text = `the histories cannot be compared up to revision ${compactRevision}, so it is unknown where they diverged`;
  throw new CommandError(EXIT.error, text, { cause });
}

/** In the plan, a row's `createRevision` is the mod revision that the key has in the cluster, or 0. */
async function fillPlan(plan: SortedRows<Merge>, copy: Copy, common: number, past: Past): Promise<void> {
  const { mergeOf } = await import("@quorate/server/recovery");
  const changed = new Set<string>();
  const nameOf = (key: Uint8Array): string => createHash("sha256").update(key).digest("binary");
  await visitRecords(copy, ({ key, modRevision }) => void (modRevision > common && changed.add(nameOf(key))));
  const deleted = new Set<string>();
  const { compactRevision, revision: lastRevision } = await past.extent();
  const firstRevision = Math.max(common, compactRevision) + 1;
  for await (const deletions of changesOf(past, { firstRevision, lastRevision, isDeletionsOnly: true })) {
    for (const name of deletions.map(({ key }) => nameOf(key))) if (changed.has(name)) deleted.add(name);
  }
  const rows = new SortedRows(byKeyAndRevision);
  try {
    await visitRecords(copy, (record) => void (changed.has(nameOf(record.key)) && rows.add(record, "")));
    const keys = foldedByKey<string, { base: Row | undefined; last: Row }>(rows, (before, row) => ({
      base: row.modRevision <= common ? row : before?.base,
      last: row,
    }));
    const existing = (row: Row | undefined): Row | undefined => (row?.createRevision === 0 ? undefined : row);
    for await (const batch of past.read(keys, ({ last }) => [{ key: last.key, revision: 0 }])) {
      for (const [{ base, last }, [cluster]] of batch) {
        const versions = { base: existing(base), member: existing(last), cluster };
        const merge = mergeOf(versions, deleted.has(nameOf(last.key)));
        const row = { ...last, createRevision: cluster?.modRevision ?? 0 };
        if (merge !== "same") plan.add(row, merge, last.createRevision === 0 ? DELETED : 0);
      }
    }
  } finally {
    rows.close();
  }
}

/** As a row's `source`: the member has deleted the key. */
const DELETED = 1;

function show(plan: Iterable<Row<Merge>>, output: Output): Record<"changeCount" | "conflictCount", number> {
  const counts = { changeCount: 0, conflictCount: 0 };
  for (const row of plan) {
    counts[row.note === "conflict" ? "conflictCount" : "changeCount"]++;
    output.lines(row.note === "conflict" ? leftLines("conflict", row) : [lineOf(row.note, row)]);
  }
  return counts;
}

function lineOf(label: string, { modRevision, key }: Row): string {
  return `  ${label.padEnd(9)} ${modRevision}  ${word(key)}`;
}

function leftLines(label: string, row: Row): string[] {
  return [lineOf(label, row), row.source === DELETED ? "    deleted here" : `    value here: ${word(row.value)}`];
}

/** Resolves with the number of changes that were applied, and lists the others. Rejects with StoreError. */
async function apply(plan: Iterable<Row<Merge>>, { cluster }: Past, output: Output): Promise<number> {
  let count = 0;
  for (const row of plan) {
    const { key, value, lease, note, createRevision: modRevision } = row;
    if (note === "conflict") continue;
    try {
      const { succeeded } = await cluster.call(methods.txn, {
        compare: [{ key, target: CompareTarget.MOD, result: CompareResult.EQUAL, modRevision }],
        success: [note === "put" ? { requestPut: { key, value, lease } } : { requestDeleteRange: { key } }],
      });
      if (succeeded) count++;
      else output.lines(leftLines("conflict", row));
    } catch (error) {
      if (!isTooMuch(error) && refusalOf(error) !== "LeaseNotFound") throw error;
      output.lines(leftLines(isTooMuch(error) ? "too large" : "no lease", row));
    }
  }
  return count;
}
