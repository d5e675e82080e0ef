/** Hides a Secret's data from onlookers, in the console and in `quorate diff -w yaml`. */
import { UNKNOWN_FIELD } from "./protobuf.ts";
import { fieldOf, isMap, type KubernetesObject } from "./values.ts";
import { inlineOf } from "./yaml.ts";

/** Replaces a Secret's data. What differs from the version `before` gets another text, so that a diff still has it. */
export function withHiddenData(secret: KubernetesObject, before: KubernetesObject | null = null): KubernetesObject {
  return mapped(secret, (name, value) => {
    const mayHoldData = name === "data" || name === "stringData" || name.startsWith(UNKNOWN_FIELD);
    if (mayHoldData) return hidden(value, before?.[name]);

    return name === "metadata" ? withHiddenCopies(value, before?.metadata) : value;
  });
}

/** kubectl's last-applied-configuration is a copy of the object, and other tools keep one in the same way. */
function withHiddenCopies(metadata: unknown, metadataBefore: unknown): unknown {
  const annotations = fieldOf(metadata, "annotations");
  if (!isMap(metadata) || !isMap(annotations)) return metadata;

  const annotationsBefore = fieldOf(metadataBefore, "annotations");
  const shown = mapped(annotations, (name, text) => {
    const mayBeCopy = typeof text !== "string" || /^\s*\{/.test(text);
    return mayBeCopy ? hidden(text, fieldOf(annotationsBefore, name)) : text;
  });
  return { ...metadata, annotations: shown };
}

/** Keeps only the names of a map. */
function hidden(value: unknown, before: unknown): unknown {
  if (isMap(value)) return mapped(value, (name, field) => hidden(field, fieldOf(before, name)));

  const hasChanged = before !== undefined && inlineOf(before) !== inlineOf(value);
  return hasChanged ? "(hidden, changed)" : "(hidden)";
}

function mapped(map: KubernetesObject, convert: (name: string, value: unknown) => unknown): KubernetesObject {
  return Object.fromEntries(Object.entries(map).map(([name, value]) => [name, convert(name, value)]));
}
