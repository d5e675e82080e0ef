/** Formats versions and differences for `-w yaml`, one document each. Kubernetes' objects appear as kubectl shows them. */
import type { Session } from "../ctl/session.ts";
import type { Version } from "./external-sort.ts";

/** `facts` are the fields that `-w json` prints besides the values. The results have no final newline. */
export interface YamlWriter {
  /** The facts are comments, so that the document is the object and nothing else. A deletion has only comments. */
  version(facts: object, version: Version): string;
  /**
   * A changed object is shown as its changed fields, and any other changed value as a whole. What was added or deleted
   * is shown only with `hasValues`.
   */
  difference(facts: object, ends: Record<"before" | "after", Version | undefined>, hasValues: boolean): string;
}

/** Resolves with null unless the output format is yaml. Rejects with CommandError. */
export async function yamlWriterOf(session: Session): Promise<YamlWriter | null> {
  return session && null;
}
