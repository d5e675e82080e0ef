/**
 * The dialog that downloads the keys under a prefix, as the file that `quorate export` writes. All keys are read before
 * the download begins, so no error leaves a partial file.
 */

import type { Format } from "@quorate/key-files/key-file";
import { sizeText } from "@quorate/platform/formats";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Choice, TextField } from "../components/controls.tsx";
import { Confirmation } from "../components/dialog.tsx";
import { countText, keyCountText } from "../components/number-format.ts";
import { isCompacted, type Member } from "../member/api-client.ts";
import { keyOfText, textOfKey } from "../member/bytes.ts";
import { type KeyRecord, rangeBelow } from "./key-calls.ts";
import type { Past } from "./point-in-time.ts";
import { PrefixCommand } from "./prefix-command.tsx";
import { download } from "./value/value-view.tsx";
import { KEY_COUNT_MAX, readWholeRange, SIZE_BYTES_MAX } from "./whole-range.ts";

const FORMAT_NAMES: Readonly<Record<Format, string>> = { yaml: "YAML", json: "JSON", env: ".env" };
const LIMITS = `${countText(KEY_COUNT_MAX)} keys and ${sizeText(SIZE_BYTES_MAX)}`;

interface ExportKeysProps {
  /** The initial text of the prefix field. */
  readonly prefix: string;
  /** The past point in time to export; null for the present. */
  readonly past: Past | null;
  /** Called with a description of the result, or null if the dialog was cancelled. */
  readonly onClose: (done: string | null) => void;
}

export function ExportKeys({ prefix: firstPrefix, past, onClose }: ExportKeysProps) {
  const [typed, setTyped] = useState(firstPrefix);
  const [format, setFormat] = useState<Format>("yaml");
  /** Where the last attempt has read, for its error. */
  const [triedPlace, setTriedPlace] = useState("");
  const [needsCommand, setNeedsCommand] = useState(false);
  const stop = useRef(new AbortController());
  useLayoutEffect(() => () => stop.current.abort(), []);

  const prefix = keyOfText(typed);
  const place = typed === "" ? "in the store" : `under ${textOfKey(prefix)}`;
  const flags = [
    ...(format === "yaml" ? [] : [`--format ${format}`]),
    ...(past === null ? [] : [`--at ${past.revision}`]),
  ];

  const run = async (member: Member): Promise<string> => {
    const { signal } = stop.current;
    setTriedPlace(place);
    const found = await readWholeRange(member, rangeBelow(prefix), past?.revision ?? 0, signal).catch(
      (error: Error) => {
        throw isCompacted(error) ? new Error("a compaction has just removed the revision that was being read") : error;
      },
    );
    setNeedsCommand(found === null);
    if (found === null) throw new Error(`there is too much ${place} for the console: use the command above`);
    if (found.records.length === 0) throw new Error(`there are no keys ${place}`);

    const permanent = found.records.filter(({ lease }) => lease === null);
    const file = await encode(format, prefix, permanent);
    const name = fileNameOf(typed, format, past);
    signal.throwIfAborted();
    download(file, name);

    const done = `Exported ${keyCountText(permanent.length)} at revision ${found.revision} as ${name}.`;
    const leasedCount = found.records.length - permanent.length;
    if (leasedCount === 0) return done;
    return `${done} Left out ${keyCountText(leasedCount)} with a lease, which an import would make permanent.`;
  };

  return (
    <Confirmation
      title={past === null ? "Export keys" : `Export the keys of revision ${past.revision}`}
      button="Download"
      action={`read all keys ${triedPlace}`}
      run={run}
      onClose={onClose}
    >
      <div class="stack">
        <TextField label="Prefix (empty: all keys)" class="mono" value={typed} onInput={setTyped} autofocus />
        <Choice label="Format" value={format} choices={FORMAT_NAMES} onChange={setFormat} />
        <div>
          <p class="faint">
            <code>quorate import</code> reads the file. Keys with a lease are left out. The console exports up to{" "}
            {LIMITS}.
          </p>
          {needsCommand && <PrefixCommand name="export" prefix={prefix} flags={flags} />}
        </div>
      </div>
    </Confirmation>
  );
}

/** Rejects if the format cannot hold one of the keys. */
async function encode(format: Format, prefix: Uint8Array, records: readonly KeyRecord[]): Promise<Uint8Array> {
  const { exportFileOf, refusalOf } = await import("./export-file.ts").catch(() => {
    throw new Error("the code for exports could not be loaded: reload the page");
  });

  for (const { key, value } of records) {
    const why = refusalOf(format, key.subarray(prefix.length), value);
    if (why === null) continue;
    throw new Error(
      `the key ${textOfKey(key)} cannot be exported as ${FORMAT_NAMES[format]}: ${why}. YAML holds any key and value`,
    );
  }
  return exportFileOf(format, prefix, records);
}

const NAME_LENGTH_MAX = 60;

/** Returns a name such as "app-db.yaml" for the prefix "app/db/", or "app-db-revision-17.yaml" for its past. */
function fileNameOf(prefix: string, format: Format, past: Past | null): string {
  const words = prefix.slice(0, NAME_LENGTH_MAX).match(/[\p{L}\p{N}_]+/gu) ?? ["keys"];
  const moment = past === null ? "" : `-revision-${past.revision}`;
  return `${words.join("-")}${moment}.${format}`;
}
