/** Describes the plan of `undelete` or `revert` for Kubernetes' objects. The caller escapes the lines. */
import { type ChangedField, changedFields } from "@quorate/kubernetes/decoding/changed-fields";
import { withHiddenData } from "@quorate/kubernetes/decoding/hidden-data";
import { inlineOf } from "@quorate/kubernetes/decoding/yaml";
import { contentOf, LAST_APPLIED } from "@quorate/kubernetes/recovery/object-fields";
import type { CreateStep, Plan, Step, UpdateStep } from "@quorate/kubernetes/recovery/plan";
import { CLAIMS } from "@quorate/kubernetes/recovery/storage-keys";
import { localTimeText } from "@quorate/platform/formats";
import { alignedLines, counted } from "../session/output-format.ts";

export interface ReportOptions {
  /** If false, long lists and values are cut. Every step is listed anyway. */
  readonly isComplete: boolean;
  /** If false, changed fields are shown without their values. A Secret's are always hidden. */
  readonly hasValues: boolean;
}

const EXAMPLES_MAX = 10;
const VALUE_CHARACTERS_MAX = 60;

export function creationLines(steps: readonly Step[]): string[] {
  return alignedLines(steps.filter((step) => step.action === "create").map(creationRow));
}

/** Describes all but the creations. */
export function planLines({ steps, leftOut, notes }: Plan, options: ReportOptions): string[] {
  const updates = steps.filter((step) => step.action === "update");
  const deletions = steps.filter((step) => step.action === "delete");
  const unfinished = steps.filter((step) => step.action === "finish");
  const lines: string[] = [];

  if (updates.length > 0) lines.push(`To change: ${counted(updates.length, "object")}`);
  for (const step of updates) lines.push(pathLine(step), ...changeLines(step, options));

  if (deletions.length > 0) lines.push(`To delete: ${counted(deletions.length, "object")}`);
  for (const step of deletions) lines.push(pathLine(step));

  if (unfinished.length > 0) {
    lines.push(`To finish: ${counted(unfinished.length, "object")}, whose managedFields a stopped run did not restore`);
  }
  for (const step of unfinished) lines.push(pathLine(step));

  for (const [reason, paths] of leftOut) {
    lines.push(`Objects left out (${paths.length.toLocaleString("en-US")}), because ${reason}`);
    for (const line of examplesOf(paths, options)) lines.push(`  ${line}`);
  }
  lines.push("Left out: Events, Leases, Nodes and other records of the running cluster, unless the prefix names them");

  for (const [path, text] of notes) lines.push(`${path}: ${text}.`);
  if (steps.some(({ place }) => place.resource === CLAIMS)) {
    lines.push(
      "The contents of a volume cannot be brought back: a claim finds its data only if its volume was retained.",
    );
  }
  return lines;
}

function creationRow({ place, deletion }: CreateStep): string[] {
  return ["", place.path, deletion.timeMs === 0 ? "" : localTimeText(deletion.timeMs)];
}

function pathLine({ place }: Step): string {
  return `  ${place.path}`;
}

function changeLines({ object, present, definition }: UpdateStep, options: ReportOptions): string[] {
  const before = { ...contentOf(present, definition) };
  const after = { ...object };
  const changes =
    object.kind === "Secret"
      ? changedFields(withHiddenData(before), withHiddenData(after, before))
      : changedFields(before, after);

  if (changes.length === 0) return ["    only who manages its fields"];

  const texts = changes.map((change) => changeText(change, options));
  return examplesOf(texts, options).map((text) => `    ${text}`);
}

function changeText({ path, before, after }: ChangedField, { hasValues, isComplete }: ReportOptions): string {
  // That annotation repeats the other changes.
  if (!hasValues || path.includes(LAST_APPLIED)) return path;

  const valueText = (value: unknown): string => {
    const text = value === undefined ? "(none)" : inlineOf(value);
    return isComplete || text.length <= VALUE_CHARACTERS_MAX ? text : `${text.slice(0, VALUE_CHARACTERS_MAX)}...`;
  };
  return `${path}: ${valueText(before)} -> ${valueText(after)}`;
}

function examplesOf(texts: readonly string[], { isComplete }: ReportOptions): readonly string[] {
  if (isComplete || texts.length <= EXAMPLES_MAX) return texts;

  return [...texts.slice(0, EXAMPLES_MAX), `and ${counted(texts.length - EXAMPLES_MAX, "other")}; --list shows all`];
}
