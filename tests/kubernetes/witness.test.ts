/**
 * Kubernetes' API server on two machines and a witness on MinIO, set up as in docs/guides/witness.md. Each of the three
 * is unplugged from the network and then killed, so that no connection to it is closed or reset.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { startMinio } from "../harness/minio.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { type Machine, Machines } from "../operations/simulated-machines.ts";
import { ControlPlane } from "./control-plane.ts";
import type { Metadata } from "./objects.ts";

const MAPS = "/api/v1/namespaces/default/configmaps";
const READY = /ready to serve client requests/;
const CREATE_INTERVAL_MS = 100;

/** Creates ConfigMaps at a fixed rate, because the API server keeps sending some requests to an unplugged member. */
class Creator {
  /** The UID of each object whose creation was acknowledged, by its number. */
  readonly #uids = new Map<number, string>();
  readonly #plane: ControlPlane;
  readonly #timer: NodeJS.Timeout;
  #sentCount = 0;

  constructor(plane: ControlPlane) {
    this.#plane = plane;
    this.#timer = setInterval(() => void this.#create(this.#sentCount++), CREATE_INTERVAL_MS);
  }

  /** Waits until ten creations that begin after this call are acknowledged. */
  async untilCreated(): Promise<void> {
    const first = this.#sentCount;
    await until("objects are created", () => [...this.#uids.keys()].filter((each) => each >= first).length >= 10);
  }

  /** Asserts that the API server lists every object that it has acknowledged. */
  async verify(): Promise<void> {
    const expected = [...this.#uids];
    const items = await until("the objects are listed", () =>
      this.#plane.list<{ metadata: Metadata }>(`${MAPS}?timeout=2s`).catch(() => null),
    );
    const listed = new Set(items.map(({ metadata }) => metadata.uid));
    assert.deepEqual(
      expected.filter(([, uid]) => !listed.has(uid)),
      [],
    );
  }

  /** The names of the acknowledged objects. */
  get names(): string[] {
    return [...this.#uids.keys()].map((number) => `map-${number}`);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  async #create(number: number): Promise<void> {
    const created = await this.#plane
      .call<{ metadata: Metadata }>("POST", `${MAPS}?timeout=2s`, { metadata: { name: `map-${number}` } })
      .catch(() => null);
    if (created !== null) this.#uids.set(number, created.metadata.uid);
  }
}

/** Asks the member itself, because the API server may list objects from its cache. */
async function assertStoredAt(machine: Machine, names: readonly string[]): Promise<void> {
  const prefix = "/registry/configmaps/default/";
  const keys = (await machine.run(`get ${prefix} --prefix --keys-only`)).split("\n");
  assert.deepEqual(
    names.filter((name) => !keys.includes(prefix + name)),
    [],
  );
}

/** Waits until `cluster status` says what the guide requires before the next failure. */
async function untilProtected(machine: Machine): Promise<void> {
  await until("the cluster survives a failure", async () => {
    const { stdout } = await machine.type("cluster", "status").end();
    return stdout.replace(/\s+/g, " ").includes("the cluster survives 1 failure");
  });
}

test("the API server loses no object when each of two members and their witness is unplugged in turn", {
  skip: without("kube-apiserver", "minio") || withoutNamespaces(),
}, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-kubernetes-"));
  const machines = new Machines();
  const { network } = machines;
  const [first, second, storage] = [await machines.add(), await machines.add(), await machines.add()];
  const plane = new ControlPlane("127.0.0.1", directory);
  let minio = await startMinio(storage.directory, {}, storage.host);
  t.after(async () => {
    await Promise.all([plane.stop(), minio.process.stop()]);
    await machines.dispose();
    rmSync(directory, { recursive: true, force: true });
  });

  await machines.during(async () => {
    for (const machine of [first, second]) machine.settings = { ...machine.settings, ...minio.environment };
    await first.serve(["--address", first.address]).untilLogged(READY);
    await (await second.serveWithPrintedCommand(first.type("cluster", "invite"))).untilLogged(/this member votes now/);
    await first.run("cluster witness s3://vault/site-17");
    await first.run("cluster client kube");
    await first.run("cluster client --split kube.pem");
    const kube = join(first.directory, "kube");
    await plane.startApiServer([first, second].map(({ address }) => `https://${address}:2379`).join(), [
      `--etcd-cafile=${kube}-ca.pem`,
      `--etcd-certfile=${kube}.pem`,
      `--etcd-keyfile=${kube}.pem`,
    ]);
    const creator = new Creator(plane);
    t.after(() => creator.stop());
    await creator.untilCreated();

    // The storage is first, so that the failovers depend on what it has kept.
    network.unplug(storage.host);
    await minio.process.stop();
    await creator.untilCreated();
    network.plugIn(storage.host);
    minio = await startMinio(storage.directory, {}, storage.host);

    for (const [victim, survivor] of [
      [first, second],
      [second, first],
    ] as const) {
      await untilProtected(survivor);
      network.unplug(victim.host);
      await victim.kill();
      await creator.untilCreated();
      await survivor.untilLogged(/engaged the witness/);
      await assertStoredAt(survivor, creator.names);
      network.plugIn(victim.host);
      await victim.serve().untilLogged(READY);
    }
    await untilProtected(second);
    creator.stop();
    for (const machine of [first, second]) await assertStoredAt(machine, creator.names);
    await creator.verify();
    t.diagnostic(`${creator.names.length} acknowledged objects are there`);
  });
});
