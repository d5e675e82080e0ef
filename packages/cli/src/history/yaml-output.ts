/** Formats versions and differences for `-w yaml`, one document each. Kubernetes' objects appear as kubectl shows them. */
import type { Session } from "../session/session.ts";
import type { Version } from "./external-sort.ts";
import { mayShowValues } from "./stored-values.ts";

/** `facts` are the fields that `-w json` prints besides the values. The results have no final newline. */
export interface YamlWriter {
  /** The facts are comments, so that the document is the object and nothing else. A deletion has only comments. */
  version(facts: object, version: Version): string;
  /**
   * A changed object is shown as its changed fields, and any other changed value as a whole. What was added or deleted
   * is shown only with `hasValues`, and so is a Secret's data. In a log, every value needs `hasValues`.
   */
  difference(facts: object, ends: Record<"before" | "after", Version | undefined>, hasValues: boolean): string;
}

/** Resolves with null unless the output format is yaml. Rejects with CommandError. */
export async function yamlWriterOf(session: Session): Promise<YamlWriter | null> {
  if (session.printer.format !== "yaml") return null;
  const { decoderOf, documentOf } = await import("../object-decoding/object-decoder.ts");
  const { changedFields } = await import("@quorate/kubernetes/decoding/changed-fields");
  const { withHiddenData } = await import("@quorate/kubernetes/decoding/hidden-data");
  const { yamlOf } = await import("@quorate/kubernetes/decoding/yaml");
  const decode = await decoderOf(session);
  const wholeOf = (version: Version | undefined) => version && documentOf(version, decode);
  const objectOf = (version: Version | undefined) => {
    const decoded = version && decode(version.key, version.value, version.modRevision);
    return decoded?.kind === "object" ? decoded.object : undefined;
  };
  // Each field is a document of its own, because yamlOf sorts names, and these read best in their given order.
  const inOrder = (fields: object): string =>
    Object.entries(fields)
      .map(([name, value]) => (value === undefined ? "" : yamlOf({ [name]: value })))
      .join("");
  return {
    version(facts, version) {
      const object = version.createRevision === 0 ? "" : yamlOf(wholeOf(version));
      return `---\n${inOrder(facts).replace(/^(?=.)/gm, "# ")}${object}`.slice(0, -1);
    },
    difference(facts, { before, after }, hasValues) {
      const [old, now] = [objectOf(before), objectOf(after)];
      const isHidden = !hasValues && (old?.kind === "Secret" || now?.kind === "Secret");
      const changes =
        old &&
        now &&
        (isHidden ? changedFields(withHiddenData(old), withHiddenData(now, old)) : changedFields(old, now));
      const showsChanges = hasValues || mayShowValues(session);
      const shown = changes?.map((field) => (showsChanges ? field : { ...field, before: undefined, after: undefined }));
      const fields = shown?.map((field) => `- ${inOrder(field).replace(/\n(?=.)/g, "\n  ")}`);
      const list = fields ? `fields:${fields.length === 0 ? " []" : ""}\n${fields.join("")}` : "";
      const isWhole =
        hasValues || (showsChanges && !fields && !isHidden && before !== undefined && after !== undefined);
      const values = isWhole ? inOrder({ before: wholeOf(before), after: wholeOf(after) }) : "";
      return `---\n${inOrder(facts)}${list}${values}`.slice(0, -1);
    },
  };
}
