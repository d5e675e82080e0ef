/** The rolling upgrades that CI runs: from the last release, and from the first release of each format. */
import { FIRST_RELEASE, LAST_RELEASE, RELEASE_1_0_0 } from "./release-builder.ts";
import { describeUpgrade } from "./rolling-upgrade.ts";

describeUpgrade({
  title: "the last release",
  name: LAST_RELEASE,
  readsOurFormat: true,
  shownAs: /^Quorate \d+\.\d+\.\d+$/,
});
describeUpgrade({ title: "1.0.0", name: RELEASE_1_0_0, readsOurFormat: true, shownAs: /^Quorate 1\.0\.0$/ });
describeUpgrade({
  title: "0.1.0",
  name: FIRST_RELEASE,
  readsOurFormat: false,
  shownAs: /^etcd 3\.7\.1 \(or Quorate 0\.1\)$/,
});
