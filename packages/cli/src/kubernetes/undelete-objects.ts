/**
 * `quorate undelete PREFIX -w yaml`: prints deleted Kubernetes objects for `kubectl apply`, and changes nothing itself.
 * Stdout has only the YAML. Stderr says what comes back, what does not, and what is left to do.
 */
import { yamlOf } from "@quorate/kubernetes/decoding/yaml";
import type { Deletion, Version } from "@quorate/kubernetes/recovery/deletion-history";
import { planRecovery, type RecoveryPlan, Selection } from "@quorate/kubernetes/recovery/recovery-plan";
import { definitionOf, rootOf } from "@quorate/kubernetes/recovery/storage-keys";
import { localTimeText } from "@quorate/platform/formats";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import type { FlagValues } from "../command-line/flags.ts";
import { badArguments } from "../ctl/command.ts";
import { bytesOf, rangeOfPrefix } from "../ctl/input-parsing.ts";
import type { Session } from "../ctl/session.ts";
import { printable } from "../ctl/terminal.ts";
import { ExternalSorter } from "../history/external-sort.ts";
import { withHistoryReader } from "../history/history-reader.ts";
import { alignedLines, counted } from "../history/output-format.ts";
import { visitPast } from "../history/past-revisions.ts";
import { boundariesOf, periodText } from "../history/time-range.ts";
import { undeleteCommandLine } from "../history/undelete-report.ts";
import { decoderOf } from "./object-decoder.ts";

const EXAMPLES = 10;
/** The `source` of the rows that the member has now. */
const SORTED_LAST = 1;
/** `kubectl apply` copies an object into an annotation, as JSON, and the annotations may have 256 KiB. */
const LARGE_CHARACTERS = 200_000;

/** Rejects with CommandError if something that was asked for is missing. Only --yes prints the rest before that. */
export async function undeleteObjects(session: Session, prefix: string): Promise<void> {
  const typed = session.values;
  const selection = selectionOf(prefix, typed);
  const boundaries = boundariesOf(typed, Date.now());
  const decode = await decoderOf(session);
  const range = rangeOfPrefix(bytesOf(selection.root));
  await withHistoryReader(session, range, async (reader, output) => {
    const versions = new ExternalSorter<Version["tag"]>(
      (a, b) => Buffer.compare(a.key, b.key) || a.source - b.source || a.modRevision - b.modRevision,
    );
    const isNeeded = ({ key }: Pick<Version, "key">): boolean => selection.needs(Buffer.from(key).toString());
    try {
      let isEmpty = true;
      const { uncovered, period, source } = await visitPast(
        session,
        { reader, range, boundaries },
        (record, stamp, isInPeriod) => {
          isEmpty = false;
          if (isNeeded(record)) versions.add(record, isInPeriod ? "inside" : "outside", 0, stamp);
        },
        output,
      );
      // A backup from before a restore or rebuild may have deleted a key at a higher revision than it has now.
      if (reader !== null && source !== null)
        for await (const keys of reader.keysAt(0))
          for (const record of keys.filter(isNeeded)) versions.add(record, "outside", SORTED_LAST);
      if (isEmpty && uncovered.length === 0)
        throw new CommandError(EXIT.error, `no API server has stored anything under ${selection.root}`);
      const plan = planRecovery(selection, versions, decode);
      const documents = plan.objects.map(({ object }) => `---\n${yamlOf(object)}`);
      const report = [
        ...planLines(plan, periodText(period), typed.isTrue("list") ? Infinity : EXAMPLES),
        ...kubectlLines(plan, documents),
        ...encryptedLines(plan.encrypted, selection.root, prefix, typed),
        ...(reader === null ? ["No member answers, so kubectl may overwrite objects that are newer than --from."] : []),
        ...uncovered,
      ];
      output.notice(report.map(printable).join("\n"));
      const isComplete = plan.isComplete && uncovered.length === 0;
      if (!typed.isTrue("dry-run")) {
        // In a pipe, kubectl applies the output before anybody has read a warning.
        if ((!isComplete || reader === null) && !typed.isTrue("yes"))
          throw new CommandError(EXIT.error, "the plan is unsafe, as explained above: --yes prints the objects anyway");
        for (const document of documents) session.io.out(Buffer.from(document));
      }
      if (!isComplete) throw new CommandError(EXIT.error, "not everything can be brought back, as explained above");
    } finally {
      versions.close();
    }
  });
}

function selectionOf(prefix: string, values: FlagValues): Selection {
  const root = rootOf(prefix);
  if (root === null) throw badArguments("-w yaml takes a prefix of Kubernetes' keys, such as /registry/");
  for (const name of ["by", "leased"]) if (values.isSet(name)) throw badArguments(`--${name} is not for -w yaml`);
  // An empty name may come from a shell variable that is unset by mistake.
  if (values.isSet("namespace") && !/^[a-z\d-]+$/.test(values.text("namespace")))
    throw badArguments(`--namespace takes the name of one namespace, not ${JSON.stringify(values.text("namespace"))}`);
  return new Selection(root, prefix, values.text("namespace"));
}

function planLines({ objects, leftOut, notes }: RecoveryPlan, period: string, examplesMax: number): string[] {
  const rows = objects.flatMap(({ place, deletion }) =>
    deletion === undefined ? [] : [["", place.path, deletion.timeMs === 0 ? "" : localTimeText(deletion.timeMs)]],
  );
  return [
    `To bring back: ${counted(rows.length, "object")}, deleted ${period}${rows.length > 0 ? "" : ". The prefix matches whole names"}`,
    ...alignedLines(rows),
    ...[...leftOut].flatMap(([reason, paths]) => [
      `Left out: ${counted(paths.length, "object")}, because ${reason}`,
      ...paths.slice(0, examplesMax).map((path) => `  ${path}`),
      ...(paths.length > examplesMax
        ? [`  and ${counted(paths.length - examplesMax, "other")}; --list shows all`]
        : []),
    ]),
    "Left out: Events, Leases, Nodes and other records of the running cluster, unless the prefix names them",
    ...notes.map(([path, text]) => `${path}: ${text}.`),
    "The contents of a volume cannot be brought back: a claim finds its data only if its volume was retained.",
  ];
}

/** Says what one plain `kubectl apply` cannot do. */
function kubectlLines({ objects }: RecoveryPlan, documents: readonly string[]): string[] {
  const definitions = new Set(objects.map(({ place }) => definitionOf(place)));
  return objects.flatMap(({ place: { path, resource } }, i) => {
    const [lines, text] = [[] as string[], documents[i]!];
    // kubectl looks up all kinds before it creates anything.
    if (definitions.has(path)) lines.push(`${path}: kubectl rejects its objects at first. Run the same command again.`);
    // Plain apply drops null values, which have a meaning in some custom resources.
    if (text.length > LARGE_CHARACTERS || (resource.includes(".") && /(?<!creationTimestamp): null$/m.test(text)))
      lines.push(`${path}: it is large or has a null, so use kubectl apply --server-side --force-conflicts -f -`);
    return lines;
  });
}

/**
 * A value that only a KMS can decrypt is still valid under its old key. Only Secrets and ConfigMaps are put back that
 * way, because other objects often have a deletionTimestamp in their last value, which nobody could see.
 */
function encryptedLines(deletions: readonly Deletion[], root: string, prefix: string, typed: FlagValues): string[] {
  const spans = new Map<string, [first: number, last: number]>();
  for (const { key, lastRevision } of deletions) {
    const { resource, namespace } = key.place;
    if (resource !== "secrets" && resource !== "configmaps") continue;
    const directory = `${root}${resource}/${namespace}/`;
    const narrowest = prefix.startsWith(directory) ? prefix : directory;
    const [first, last] = spans.get(narrowest) ?? [lastRevision, lastRevision];
    spans.set(narrowest, [Math.min(first, lastRevision), Math.max(last, lastRevision)]);
  }
  if (spans.size === 0) return [];
  return [
    "Without the API server's keys, as with a KMS, put the encrypted values back unchanged, after kubectl has run:",
    ...[...spans].map(([each, span]) => `  ${undeleteCommandLine(typed, [each, "--revision", span.join("-")])}`),
    "Kubernetes deletes those again that have a deleted owner or a deletionTimestamp, or are tokens of a deleted account.",
  ];
}
