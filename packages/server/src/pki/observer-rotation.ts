/** An observer's part in a CA rotation: it trusts the CAs that the registry names, and renews its certificate. */
import { CaInstaller } from "@quorate/lifecycle/pki/ca-installer";
import { ROTATION_TICK_MS } from "@quorate/lifecycle/pki/rotation-controller";
import type { Intervals, Log } from "@quorate/platform";
import type { PortCredentials } from "../tls/credentials.ts";
import { BuiltInCa } from "./built-in-ca.ts";
import { caStoreOf } from "./ca-store.ts";
import type { RegistryController } from "./registry-controller.ts";

interface ObserverRotationDeps {
  /** The `authority` directory. */
  readonly directory: string;
  readonly registry: RegistryController;
  readonly tls: PortCredentials;
  /** Makes one attempt to renew the certificate if that is due. Never rejects. */
  readonly renew: () => Promise<void>;
  readonly log: Log;
}

/** The number of ticks after a change of CA in which renewal is attempted, before the slower periodic renewal takes over. */
const EAGER_TICKS = 10;

export class ObserverRotation {
  readonly #deps: ObserverRotationDeps;
  #eagerTicksLeft = 0;

  constructor(deps: ObserverRotationDeps) {
    this.#deps = deps;
  }

  /** Call when the observer has started, before the registry starts. */
  start(intervals: Intervals): void {
    const { directory, registry, tls, renew, log } = this.#deps;
    const reload = (): void => {
      for (const each of [tls.client, tls.peer]) each.reload();
    };
    const store = caStoreOf(new BuiltInCa(directory), () => {
      reload();
      this.#eagerTicksLeft = EAGER_TICKS;
    });
    const installer = new CaInstaller(store, log);
    const install = (): boolean => installer.install(registry.service.current.rotation);
    registry.service.onChange(install);
    intervals.every(ROTATION_TICK_MS, () => {
      if (!install() || this.#eagerTicksLeft === 0) return;
      this.#eagerTicksLeft--;
      void renew().then(reload);
    });
  }
}
