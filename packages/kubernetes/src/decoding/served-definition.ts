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
  spec.versions = mapsIn(spec.versions ?? [{ name: version, served: true, storage: true }]).map((own) => {
    const { additionalPrinterColumns: stored, ...rest } = { ...own, ...common };
    const columns =
      stored && mapsIn(stored).map(({ JSONPath, ...column }) => present({ ...column, jsonPath: JSONPath }));
    return present({ ...rest, additionalPrinterColumns: columns });
  });
  if (isMap(spec.conversion)) {
    const { webhookClientConfig: clientConfig, conversionReviewVersions = null, ...rest } = spec.conversion;
    const hasWebhook = clientConfig !== undefined || conversionReviewVersions !== null;
    spec.conversion = hasWebhook ? { ...rest, webhook: present({ clientConfig, conversionReviewVersions }) } : rest;
  }
  spec.preserveUnknownFields ||= undefined;
  return { ...object, apiVersion: "apiextensions.k8s.io/v1", spec: present(spec) };
}

function mapsIn(list: unknown): KubernetesObject[] {
  return [list].flat().filter(isMap);
}

function present(fields: KubernetesObject): KubernetesObject {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}
