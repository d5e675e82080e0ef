/**
 * The API server stores a CustomResourceDefinition as v1beta1, but serves and accepts only v1. No type says how they
 * correspond, so this is the one conversion that is written out. v1beta1 has once what all versions have in common.
 */
import { isMap, type KubernetesObject } from "./values.ts";

/** Returns a stored definition as v1, and any other object unchanged. */
export function servedDefinition(object: KubernetesObject): KubernetesObject {
  if (object.apiVersion !== "apiextensions.k8s.io/v1beta1" || !isMap(object.spec)) return object;

  const { version, validation, subresources, additionalPrinterColumns, selectableFields, ...spec } = object.spec;
  const common = present({ schema: validation, subresources, additionalPrinterColumns, selectableFields });
  const versions = mapsIn(spec.versions ?? [{ name: version, served: true, storage: true }]);
  spec.versions = versions.map((own) => servedVersion({ ...own, ...common }));

  if (isMap(spec.conversion)) spec.conversion = servedConversion(spec.conversion);
  // v1 omits the field if it is false.
  if (!spec.preserveUnknownFields) spec.preserveUnknownFields = undefined;

  return { ...object, apiVersion: "apiextensions.k8s.io/v1", spec: present(spec) };
}

function servedVersion({ additionalPrinterColumns: stored, ...version }: KubernetesObject): KubernetesObject {
  const columns = stored ? mapsIn(stored).map(servedColumn) : stored;
  return present({ ...version, additionalPrinterColumns: columns });
}

function servedColumn({ JSONPath, ...column }: KubernetesObject): KubernetesObject {
  return present({ ...column, jsonPath: JSONPath });
}

function servedConversion(stored: KubernetesObject): KubernetesObject {
  const { webhookClientConfig: clientConfig, conversionReviewVersions = null, ...conversion } = stored;
  const hasWebhook = clientConfig !== undefined || conversionReviewVersions !== null;
  if (!hasWebhook) return conversion;

  return { ...conversion, webhook: present({ clientConfig, conversionReviewVersions }) };
}

function mapsIn(list: unknown): KubernetesObject[] {
  return [list].flat().filter(isMap);
}

/** Drops the fields that are undefined. */
function present(fields: KubernetesObject): KubernetesObject {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}
