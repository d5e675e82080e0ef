/** An observer's part in a CA rotation: it trusts the CAs that the registry names, renews its certificate, and logs its old clients. */
import { CaInstaller } from "@quorate/lifecycle/pki/ca-installer";
import { ROTATION_TICK_MS } from "@quorate/lifecycle/pki/rotation-controller";
import type { Intervals } from "@quorate/platform";
import type { MemberRotationDeps } from "./member-rotation.ts";

interface ObserverRotationDeps extends Pick<MemberRotationDeps, "registry" | "tls" | "log"> {
  /** Makes one attempt to renew the certificate if that is due. Never rejects. */
  readonly renew: () => Promise<void>;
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
  { registry, log }: Pick<ObserverRotationDeps, "registry" | "log">,
  intervals: Intervals,
): void {
  intervals.every(OLD_CLIENTS_EVERY_MS, () => {
    const clients = registry.oldClients().map(({ name, address }) => `${name} from ${address}`);
    registry.sightings.clear();
    if (clients.length === 0) return;
    log.warn("clients still use the old CA", {
      count: clients.length,
      clients: clients.slice(0, OLD_CLIENTS_LOGGED_MAX),
    });
  });
}
