/** An observer's part in a CA rotation: it trusts the CAs that the registry names, renews its certificate, and logs its old clients. */
import { CaInstaller } from "@quorate/lifecycle/pki/ca-installer";
import { Sightings } from "@quorate/lifecycle/pki/old-clients";
import { ROTATION_TICK_MS } from "@quorate/lifecycle/pki/rotation-controller";
import type { Presented } from "@quorate/lifecycle/pki/verdict";
import { type Clock, type Intervals, type Log, plainAddress } from "@quorate/platform";
import type { PortCredentials } from "../tls/credentials.ts";
import type { RegistryController } from "./registry-controller.ts";

interface ObserverRotationDeps {
  readonly registry: RegistryController;
  readonly tls: PortCredentials;
  /** Makes one attempt to renew the certificate if that is due. Never rejects. */
  readonly renew: () => Promise<void>;
  readonly clock: Clock;
  readonly log: Log;
}

/** The number of ticks after a change of CA in which renewal is attempted, before the slower periodic renewal takes over. */
const EAGER_TICKS = 10;
const OLD_CLIENTS_EVERY_MS = 60_000;
/** The maximum number of old clients that one log line names. */
const OLD_CLIENTS_LOGGED_MAX = 50;

/** Call when the observer has started, before the registry starts. */
export function startObserverRotation(deps: ObserverRotationDeps, intervals: Intervals): void {
  const { registry, tls, renew, log } = deps;
  let eagerTicksLeft = 0;
  const reload = (): void => {
    for (const each of [tls.client, tls.peer]) each.reload();
  };
  const installed = (): void => {
    reload();
    eagerTicksLeft = EAGER_TICKS;
  };
  const installer = new CaInstaller(registry.files, installed, log);
  const install = (): boolean => installer.install(registry.service.current.rotation);
  registry.service.onChange(install);
  intervals.every(ROTATION_TICK_MS, () => {
    if (!install() || eagerTicksLeft === 0) return;
    eagerTicksLeft--;
    void renew().then(reload);
  });
  logOldClients(deps, intervals);
}

/**
 * Logs once a minute the clients that have used a certificate of an old CA in that minute, if there are any. The members
 * cannot list them, because they never dial an observer.
 */
export function logOldClients(
  { registry, clock, log }: Pick<ObserverRotationDeps, "registry" | "clock" | "log">,
  intervals: Intervals,
): void {
  const sightings = new Sightings();
  const record = (presented: Presented, address: string): void =>
    sightings.record(registry.service.current, presented, plainAddress(address), clock.wallMs());
  registry.onSeen = record;
  intervals.every(OLD_CLIENTS_EVERY_MS, () => {
    for (const [{ remoteAddress = "" }, presented] of registry.gate.connections) record(presented, remoteAddress);
    const clients = sightings.list(registry.service.current).map(({ name, address }) => `${name} from ${address}`);
    sightings.clear();
    if (clients.length === 0) return;
    log.warn("clients still use the old CA", {
      count: clients.length,
      clients: clients.slice(0, OLD_CLIENTS_LOGGED_MAX),
    });
  });
}
