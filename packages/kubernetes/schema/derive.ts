/**
 * `npm run kubernetes:schema` derives table.json from the Go source of Kubernetes' API types, which `npm run programs`
 * downloads. For a newer Kubernetes, change the version in tests/programs/table.ts and run both.
 *
 * A struct's tags have each field's protobuf number and JSON name. gofmt gives declarations one layout, so patterns
 * suffice to read them, and the script fails on whatever it does not understand. src/decoding/schema.ts describes the
 * table's notation.
 */
import { existsSync, globSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { goModuleDirectory, KUBERNETES_MODULE_VERSION } from "../../../tests/programs/table.ts";

const META = "k8s.io/apimachinery/pkg/apis/meta/v1";
/** The packages with kinds, as patterns below their modules. */
const WITH_KINDS: Readonly<Record<string, string>> = {
  "k8s.io/api": "*/v*",
  "k8s.io/apiextensions-api": "pkg/apis/apiextensions/v*",
  "k8s.io/kube-aggregator": "pkg/apis/apiregistration/v*",
  "k8s.io/apimachinery": "pkg/apis/meta/v1",
};
const SCALARS: Readonly<Record<string, string>> = {
  string: "string",
  bool: "bool",
  int32: "int",
  int64: "int",
  uint32: "int",
  float64: "float",
  "[]byte": "bytes",
};

/**
 * The types that write their own JSON, so that their tags do not describe it. None is a kind. Of several fields named
 * `=`, the last one that is present counts. src/decoding/protobuf.ts converts the first three.
 */
const WITH_OWN_JSON: Readonly<Record<string, string>> = {
  Time: "1:seconds:int 2:nanos:int",
  MicroTime: "1:seconds:int 2:nanos:int",
  IntOrString: "1:type:int 2:intVal:int 3:strVal:string",
  Quantity: "1:=:string",
  RawExtension: "1:=:json",
  FieldsV1: "1:=:json",
  JSON: "1:=:json",
  JSONSchemaPropsOrBool: "1:=:bool 2:=:*JSONSchemaProps",
  JSONSchemaPropsOrArray: "1:=:*JSONSchemaProps 2:=:[]JSONSchemaProps",
  JSONSchemaPropsOrStringArray: "1:=:*JSONSchemaProps 2:=:[]string",
};

interface Declaration {
  /** The import path of the package. */
  readonly path: string;
  readonly name: string;
  /** The lines of a struct, or null for any other type. */
  readonly fields: readonly string[] | null;
  readonly underlying: string;
  /** The import paths of the file, by the name that it uses for them. */
  readonly imports: ReadonlyMap<string, string>;
}

interface GoPackage {
  /** What the table writes before the names of its types: the API version, if it has one. */
  readonly prefix: string;
  readonly source: string;
  /** The protobuf definitions that Kubernetes generates from the source. */
  readonly proto: string;
  readonly types: ReadonlyMap<string, Declaration>;
}

/** The packages that were read. The source is constant, so they are valid for the whole process. */
const packages = new Map<string, GoPackage>();

function packageAt(path: string): GoPackage {
  const known = packages.get(path);
  if (known !== undefined) return known;
  const [host, module, ...rest] = path.split("/");
  const directory = join(goModuleDirectory(`${host}/${module}`), ...rest);
  const files = globSync(join(directory, "*.go"))
    .filter((file) => !/_test\.go$|\.pb\.go$|zz_generated|swagger/.test(file))
    .map((file) => readFileSync(file, "utf8").replace(/^\s*\/\/.*\n|^\s*\/\*[\s\S]*?\*\//gm, ""));
  const types = new Map<string, Declaration>();
  for (const text of files) {
    const imported = [...text.matchAll(/^(?:\t|import )(?:(\w+) )?"([\w./-]+)"$/gm)];
    const imports = new Map(imported.map(([, alias, from]) => [alias ?? from!.split("/").at(-1)!, from!]));
    const ungrouped = text.replace(/^type \(\n([\s\S]*?)^\)/gm, (_, group: string) =>
      group.replace(/^\t(?=\w)/gm, "type ").replace(/^\t/gm, ""),
    );
    for (const [, name, body, underlying = ""] of ungrouped.matchAll(
      /^type (\w+) +(?:struct ?\{((?:\n[\s\S]*?^)?)\}|(?:= )?(\S+))/gm,
    )) {
      const fields = body?.split("\n").filter((line) => line.trim() !== "") ?? null;
      types.set(name!, { path, name: name!, fields, underlying, imports });
    }
  }
  const source = files.join("\n");
  const group = path === META ? "meta" : /^\s*(?:const )?GroupName += "(.*)"/m.exec(source)?.[1];
  const prefix = [group, path.split("/").at(-1)].filter(Boolean).join("/");
  const proto = globSync(join(directory, "generated.proto")).map((file) => readFileSync(file, "utf8"));
  packages.set(path, { prefix, source, proto: proto.join(), types });
  return packages.get(path)!;
}

/** The lines of the table, by the name of the message. A process derives one table. */
const lines = new Map<string, string>();

/** Adds a message and those that it refers to, and returns its name. */
function addMessage(type: Declaration): string {
  const { prefix, source } = packageAt(type.path);
  const name = `${prefix}.${type.name}`;
  if (lines.has(name)) return name;
  lines.set(name, "");
  let fields: string[];
  if (new RegExp(`^func \\(\\w+ \\*?${type.name}\\) MarshalJSON`, "m").test(source)) {
    if (!Object.hasOwn(WITH_OWN_JSON, type.name))
      throw new Error(`${name} writes its own JSON: add it to WITH_OWN_JSON`);
    fields = [WITH_OWN_JSON[type.name]!];
  } else if (type.fields === null) {
    fields = [`1:=:${typeText(type.underlying, type)}`];
  } else {
    fields = type.fields.flatMap((line) => fieldText(line, type));
  }
  const line = [...(isKind(type) ? ["kind"] : []), ...fields].join(" ");
  lines.set(
    name,
    line.replaceAll(/[\w./]+\.(?=[A-Z])/g, (own) => (own === `${prefix}.` ? "" : own)),
  );
  return name;
}

function isKind({ path, name, fields }: Declaration): boolean {
  // A list is never stored. A watch event has no TypeMeta, but is sent in the envelope too, and has a fixture.
  if (name.endsWith("List") || !isInProto(path, name)) return false;
  return (
    (path === META && name === "WatchEvent") || fields?.some((line) => /^\t(\w+\.)?TypeMeta\b/.test(line)) === true
  );
}

function isInProto(path: string, name: string): boolean {
  return packageAt(path).proto.includes(`\nmessage ${name} {`);
}

/** Returns the field in the table's notation, or nothing if it is not stored. */
function fieldText(line: string, owner: Declaration): string[] {
  const [, name, type, tags] = /^\t(?:(\w+) +)?(\S+) +`(.*)`/.exec(line) ?? [];
  // The envelope has the kind.
  if (/^\t(\w+\.)?TypeMeta\b/.test(line) || /protobuf:"-"|^json:"-"$/.test(tags ?? "")) return [];
  const number = /protobuf:"\w+,(\d+)/.exec(tags ?? "")?.[1];
  if (type === undefined || number === undefined) throw new Error(`${owner.path}.${owner.name} has the field ${line}`);
  const [jsonName, ...options] = (/json:"(.*?)"/.exec(tags!)?.[1] ?? "").split(",");
  const stored = typeText(type, owner);
  const isStruct = /^\w.*\./.test(stored);
  // Go's omitempty has no effect on a struct. Its omitzero has, and the decoder tells a zero struct only by its length.
  if (isStruct && options.includes("omitzero") && !stored.endsWith("Time")) throw new Error(`cannot omit ${line}`);
  const isOmitted = options.includes("omitzero") || (options.includes("omitempty") && !isStruct);
  return [`${number}:${jsonName || (name ?? "")}:${stored}${isOmitted ? "?" : ""}`];
}

/** Returns a Go type, as `owner` writes it, in the table's notation. */
function typeText(goType: string, owner: Declaration): string {
  if (Object.hasOwn(SCALARS, goType)) return SCALARS[goType]!;
  const [, shape, element] = /^(\*|\[\]|map\[[\w.]+\])(.*)/.exec(goType) ?? [];
  if (shape !== undefined) {
    const inner = typeText(element!, owner).replace(/^\*/, "");
    if (!/^[[{]/.test(inner)) return `${shape.startsWith("map") ? "{}" : shape}${inner}`;
    if (shape === "*") return inner;
    throw new Error(`${owner.path}.${owner.name} nests lists or maps: ${goType}`);
  }
  const [name, alias] = goType.split(".").reverse();
  const path = alias === undefined ? owner.path : owner.imports.get(alias)!;
  const type = packageAt(path).types.get(name!);
  if (type === undefined) throw new Error(`${owner.path}.${owner.name} has the unknown type ${goType}`);
  // Protobuf has no lists of lists, so some named lists are a message around their items.
  const isMessage = type.fields !== null || (type.underlying.startsWith("[]") && isInProto(path, name!));
  return isMessage ? addMessage(type) : typeText(type.underlying, type);
}

/** Returns the text of table.json. */
export function derivedTable(): string {
  for (const [module, pattern] of Object.entries(WITH_KINDS)) {
    if (!existsSync(goModuleDirectory(module))) throw new Error(`${module} is missing: run \`npm run programs\``);
    for (const file of globSync(`${pattern}/generated.proto`, { cwd: goModuleDirectory(module) }).sort()) {
      for (const type of packageAt(`${module}/${dirname(file)}`).types.values()) if (isKind(type)) addMessage(type);
    }
  }
  const table = {
    notice:
      `Derived by derive.ts from ${Object.keys(WITH_KINDS).join(", ")} ${KUBERNETES_MODULE_VERSION}. ` +
      "Copyright The Kubernetes Authors. Licensed under the Apache License, Version 2.0.",
    kubernetes: KUBERNETES_MODULE_VERSION.replace(/^v0\.(\d+).*/, "1.$1"),
    types: Object.fromEntries([...lines].sort(([a], [b]) => (a < b ? -1 : 1))),
  };
  return `${JSON.stringify(table, null, 2)}\n`;
}

if (import.meta.main) writeFileSync(join(import.meta.dirname, "table.json"), derivedTable());
