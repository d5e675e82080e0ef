/** Hides a Secret's data from onlookers, in the console and in `quorate diff -w yaml`. */
import { UNKNOWN_FIELD } from "./protobuf.ts";
import { fieldOf, isMap, type KubernetesObject } from "./values.ts";
import { inlineOf } from "./yaml.ts";

/** Replaces a Secret's data. What differs from the version `before` gets another text, so that a diff still has it. */
export function withHiddenData(secret: KubernetesObject, before: KubernetesObject | null = null): KubernetesObject {
  const hide = (value: unknown, old: unknown): unknown => {
    if (isMap(value)) return mapped(value, (name, each) => hide(each, fieldOf(old, name)));
    return old === undefined || inlineOf(old) === inlineOf(value) ? "(hidden)" : "(hidden, changed)";
  };
  // kubectl's last-applied-configuration is a copy of the object, and other tools keep one in the same way.
  const annotationsOf = (metadata: unknown): unknown => fieldOf(metadata, "annotations");
  const hideCopy = (name: string, text: unknown): unknown =>
    typeof text !== "string" || /^\s*\{/.test(text) ? hide(text, fieldOf(annotationsOf(before?.metadata), name)) : text;
  return mapped(secret, (name, value) => {
    if (name === "data" || name === "stringData" || name.startsWith(UNKNOWN_FIELD)) return hide(value, before?.[name]);
    const annotations = name === "metadata" ? annotationsOf(value) : undefined;
    return isMap(annotations) ? { ...(value as object), annotations: mapped(annotations, hideCopy) } : value;
  });
}

function mapped(map: KubernetesObject, convert: (name: string, value: unknown) => unknown): KubernetesObject {
  return Object.fromEntries(Object.entries(map).map(([name, value]) => [name, convert(name, value)]));
}
