/**
 * Shows values that may be Kubernetes' objects, and any other as usual. Nothing of such a value is drawn before the
 * decoder has said whether it is a Secret.
 */
import { fieldOf } from "@quorate/kubernetes/decoding/values";
import { useEffect, useMemo, useState } from "preact/hooks";
import { Button, Fact } from "../../components/controls.tsx";
import { Table } from "../../components/lists.tsx";
import { Notice } from "../../components/notice.tsx";
import { shownText } from "../../member/bytes.ts";
import type { KeyRecord } from "../key-calls.ts";
import { DiffView } from "./diff-view.tsx";
import type * as Kubernetes from "./kubernetes.ts";
import { mayBeObject } from "./value.ts";
import { type Form, ValueView } from "./value-view.tsx";

/** One version of a key's value. It is empty for a deletion. */
type Stored = Pick<KeyRecord, "value" | "modRevision">;

type Reading =
  | "plain"
  | "loading"
  | "failed"
  | { readonly kubernetes: typeof Kubernetes; readonly reads: readonly (Kubernetes.ReadObject | null)[] };

/** The module that decodes objects, or why it is not there. */
export type Decoder = typeof Kubernetes | "unneeded" | "loading" | "failed";

/** Fetches the decoder if one of the values may need it. */
export function useDecoder(values: readonly Uint8Array[]): Decoder {
  const isNeeded = useMemo(() => values.some(mayBeObject), values);
  const [decoder, setDecoder] = useState<Decoder>("loading");
  useEffect(() => {
    if (isNeeded) import("./kubernetes.ts").then(setDecoder, () => setDecoder("failed"));
  }, [isNeeded]);
  return isNeeded ? decoder : "unneeded";
}

/** Decodes the versions. `decoder` must have been requested for all their values. */
function useReading(decoder: Decoder, key: Uint8Array, ...versions: readonly Stored[]): Reading {
  return useMemo(() => {
    if (decoder === "unneeded") return "plain";
    if (typeof decoder === "string") return decoder;

    const reads = versions.map(({ value, modRevision }) => decoder.readObject(key, value, modRevision));
    return reads.every((read) => read === null) ? "plain" : { kubernetes: decoder, reads };
  }, [decoder, ...versions.map(({ value }) => value)]);
}

function Pending({ reading }: { reading: "loading" | "failed" }) {
  if (reading === "loading") return <p class="faint">Loading…</p>;
  return <Notice kind="error">The decoder for Kubernetes' objects could not be loaded. Reload the page.</Notice>;
}

/** Returns whether a Secret's data is hidden, and the notes on the versions with the button that changes it. */
function useNotes(reading: Reading) {
  const [isRevealed, setRevealed] = useState(false);
  const reads = typeof reading === "string" ? [] : reading.reads;
  const isSecret = reads.some((read) => read?.isSecret);
  const notes = (
    <>
      {[...new Set(reads.flatMap((read) => read?.note ?? []))].map((note) => (
        <Notice key={note} kind="info">
          {note}
        </Notice>
      ))}
      {isSecret && (
        <div class="row">
          <span class="faint">The Secret's data is {isRevealed ? "shown" : "hidden"}.</span>
          <Button text={isRevealed ? "Hide the data" : "Show the data"} onClick={() => setRevealed(!isRevealed)} />
        </div>
      )}
    </>
  );
  return { isHidden: isSecret && !isRevealed, notes };
}

interface StoredProps {
  readonly keyBytes: Uint8Array;
  readonly stored: Stored;
}

/** The row of a key's facts that names its object. */
export function ObjectFact({ keyBytes, stored }: StoredProps) {
  const decoder = useDecoder([stored.value]);
  const reading = useReading(decoder, keyBytes, stored);
  const object = typeof reading === "string" ? null : reading.reads[0]!.object;
  if (object === null) return null;
  const shown = (value: unknown): string => (typeof value === "string" ? shownText(value) : "");
  const namespace = shown(fieldOf(object.metadata, "namespace"));
  return (
    <Fact name="Object">
      {shown(object.kind)} <strong>{shown(fieldOf(object.metadata, "name"))}</strong>
      {namespace !== "" && ` in namespace ${namespace}`} ({shown(object.apiVersion)})
    </Fact>
  );
}

export function StoredValue({ keyBytes, stored, fileName }: StoredProps & { readonly fileName: string }) {
  const decoder = useDecoder([stored.value]);
  const reading = useReading(decoder, keyBytes, stored);
  const { isHidden, notes } = useNotes(reading);
  const forms = useMemo((): Form[] => {
    if (typeof reading === "string" || reading.reads[0]!.object === null) return [];
    const { withHiddenData, withoutManagedFields, yamlOf } = reading.kubernetes;
    const object = isHidden ? withHiddenData(reading.reads[0]!.object) : reading.reads[0]!.object;
    const usual: Form = { name: "YAML", language: "yaml", text: () => yamlOf(withoutManagedFields(object)) };
    if (fieldOf(object.metadata, "managedFields") === undefined) return [usual];
    return [usual, { name: "With managed fields", language: "yaml", text: () => yamlOf(object) }];
  }, [reading, isHidden]);
  if (reading === "loading" || reading === "failed") return <Pending reading={reading} />;
  return (
    <>
      {notes}
      <ValueView value={stored.value} fileName={fileName} decoded={forms} hidesStored={isHidden} />
    </>
  );
}

export interface VersionDiffProps {
  readonly keyBytes: Uint8Array;
  readonly left: Stored;
  readonly right: Stored;
  readonly leftTitle: string;
  readonly rightTitle: string;
  /** If true, the YAML of objects includes `metadata.managedFields`. Default: false. */
  readonly hasManagedFields?: boolean;
}

const FIELDS_MAX = 200;
const CELL_CHARACTERS = 200;

/** Compares two versions. For objects, it lists the changed fields with their managers, and then compares the YAML. */
export function VersionDiff(props: VersionDiffProps) {
  const decoder = useDecoder([props.left.value, props.right.value]);
  return <DecodedDiff {...props} decoder={decoder} />;
}

export interface DecodedDiffProps extends VersionDiffProps {
  /** The result of {@link useDecoder} for at least the two values. */
  readonly decoder: Decoder;
}

/** Like {@link VersionDiff}, for a caller that must know whether the comparison is shown yet. */
export function DecodedDiff({ decoder, keyBytes, left, right, hasManagedFields = false, ...titles }: DecodedDiffProps) {
  const reading = useReading(decoder, keyBytes, left, right);
  const { isHidden, notes } = useNotes(reading);
  const compared = useMemo(() => {
    if (typeof reading === "string" || reading.reads.every((read) => !read?.object)) return null;
    const { changedFields, inlineOf, withHiddenData, withoutManagedFields, yamlOf } = reading.kubernetes;
    let [before = null, after = null] = reading.reads.map((read) => read?.object);
    if (isHidden) [before, after] = [before && withHiddenData(before), after && withHiddenData(after, before)];
    const [leftText, rightText] = [before, after].map((object, i) => {
      const shown = object === null || hasManagedFields ? object : withoutManagedFields(object);
      const text = shown === null ? reading.reads[i]?.note : yamlOf(shown);
      return text == null ? [left, right][i]!.value : new TextEncoder().encode(text);
    });
    const cell = (value: unknown): string => {
      const text = value === undefined ? "" : inlineOf(value);
      return text.length > CELL_CHARACTERS ? `${text.slice(0, CELL_CHARACTERS)}…` : text;
    };
    return { left: leftText!, right: rightText!, changes: before && after ? changedFields(before, after) : [], cell };
  }, [reading, isHidden]);
  if (reading === "loading" || reading === "failed") return <Pending reading={reading} />;
  return (
    <>
      {notes}
      {compared !== null && compared.changes.length > 0 && (
        <Table class="changed-fields" columns={["Field", "Before", "After", "Manager"]}>
          {compared.changes.slice(0, FIELDS_MAX).map(({ path, before, after, manager }) => (
            <tr key={path}>
              <td>{path}</td>
              <td>{compared.cell(before)}</td>
              <td>{compared.cell(after)}</td>
              <td>{manager ?? <span class="faint">not recorded</span>}</td>
            </tr>
          ))}
        </Table>
      )}
      {compared !== null && compared.changes.length > FIELDS_MAX && <p class="faint">More fields have changed.</p>}
      {(compared !== null || !isHidden) && (
        <DiffView left={compared?.left ?? left.value} right={compared?.right ?? right.value} {...titles} />
      )}
    </>
  );
}
