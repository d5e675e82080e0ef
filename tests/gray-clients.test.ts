/** Real clients under gray failures, with Quorate and with etcd side by side. harness/gray/client-matrix.ts says what they do. */
import assert from "node:assert/strict";
import { before, describe, it } from "node:test";
import { THIS_PROGRAM } from "./harness/cluster.ts";
import {
  type Cell,
  cellName,
  MATRIX_CLIENTS,
  type Matrix,
  type Route,
  runMatrix,
} from "./harness/gray/client-matrix.ts";
import { allCutFromPeers, cutFromPeers, type Fault, stalledDisk } from "./harness/gray/faults.ts";
import { withoutTestbed } from "./harness/gray/testbed.ts";
import { pathOf, without } from "./harness/programs.ts";

/** A client that rotates over its endpoints makes few writes in the observed time, so its share varies by this much. */
const SHARE_SPREAD = 0.2;
/** A keep-alive stream fails each time that it is reopened at the sick member, which is a matter of chance. */
const ERRORS_SPREAD = 5;

const FAULTS: readonly (readonly [name: string, fault: Fault, hasQuorum: boolean])[] = [
  ["a member is cut from its peers", cutFromPeers, true],
  ["a member's disk stalls", stalledDisk, true],
  ["all members are cut from each other", allCutFromPeers, false],
];

/** The clients that resume a watch which the member ends. */
const RESUMES_WATCHES = /^(Go|Quorate|Patroni)/;

function describeCell({ writtenShare, watches, keepsLease, recovers, errors }: Cell): string {
  const facts = [
    `${Math.round(100 * writtenShare)} % written`,
    watches ? "watches" : "silent",
    keepsLease ? "keeps its lease" : "loses its lease",
    recovers ? "recovers" : "does not recover",
    `${errors.length} errors`,
  ];
  return facts.join(", ");
}

function assertNoWorse(ours: Cell, etcds: Cell): void {
  assert.ok(ours.writtenShare >= etcds.writtenShare - SHARE_SPREAD, "as many writes succeed");
  assert.ok(ours.watches || !etcds.watches, "the watch delivers");
  assert.ok(ours.keepsLease || !etcds.keepsLease, "the lease is kept");
  assert.ok(ours.recovers || !etcds.recovers, "the client recovers");

  // Patroni 4.0 logs an error whenever it moves its watch, which with etcd it does only by chance.
  const mayReport = etcds.errors.length > 0 || (ours.watches && !etcds.watches);
  const errorsMax = mayReport ? etcds.errors.length + ERRORS_SPREAD : 0;
  assert.ok(ours.errors.length <= errorsMax, `no more errors are reported: ${ours.errors.join("; ")}`);
}

/** What the manual promises beyond etcd to a client that can reach a sound member. */
function assertMoved(ours: Cell, name: string, route: Route): void {
  const resumesWatches = RESUMES_WATCHES.test(name);
  if (route === "one endpoint" || (route === "all endpoints" && !resumesWatches)) return;

  assert.partialDeepStrictEqual(ours, { writtenShare: 1, keepsLease: true, ...(resumesWatches && { watches: true }) });
}

for (const [situation, fault, hasQuorum] of FAULTS) {
  describe(`when ${situation}`, { skip: withoutTestbed() || without("etcd 3.6", "haproxy") }, () => {
    let quorate: Matrix;
    let etcd: Matrix;
    before(async () => {
      [quorate, etcd] = await Promise.all([runMatrix(THIS_PROGRAM, fault), runMatrix([pathOf("etcd")], fault)]);
    });

    for (const client of MATRIX_CLIENTS) {
      for (const route of client.routes) {
        const name = cellName(client, route);
        it(`${name} fares no worse than with etcd`, { skip: client.skip }, (t) => {
          const [ours, etcds] = [quorate.get(name)!, etcd.get(name)!];
          t.diagnostic(`Quorate: ${describeCell(ours)}. etcd: ${describeCell(etcds)}.`);
          assertNoWorse(ours, etcds);
          if (hasQuorum) assertMoved(ours, client.name, route);
        });
      }
    }
  });
}
