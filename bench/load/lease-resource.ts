/** Kubernetes node leases (node heartbeats), 300 bytes of JSON each. An update changes the renewal time. */

import type { Resource } from "./kubernetes-objects.ts";
import { Blanks, DIGITS, eachVersion, mix } from "./template-placeholders.ts";

const blanks = new Blanks();
const PREFIX = "/registry/leases/kube-node-lease/";
const name = `n-${blanks.name()}`;
const renewed = blanks.time((n, version) => 1_000_000 + (n % 10) + 10 * version);
const lease = {
  kind: "Lease",
  apiVersion: "coordination.k8s.io/v1",
  metadata: {
    name,
    namespace: "kube-node-lease",
    uid: blanks.uid(),
    creationTimestamp: `${blanks.time((n) => mix(n) % 1_000_000)}Z`,
  },
  spec: {
    holderIdentity: name,
    leaseDurationSeconds: 40,
    renewTime: `${renewed}.${blanks.random("xxxxxx", DIGITS, eachVersion)}Z`,
  },
};

export const LEASES: Resource = {
  prefix: PREFIX,
  forms: [{ key: PREFIX + name, value: JSON.stringify(lease) }],
  blanks: blanks.all,
};
