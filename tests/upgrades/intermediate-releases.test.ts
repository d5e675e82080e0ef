/** Rolling upgrades from the releases between those of upgrade.test.ts. They are apart so that CI does not grow with each release. */
import { RELEASE_1_1_0, RELEASE_1_2_0 } from "./release-builder.ts";
import { describeUpgrade } from "./rolling-upgrade.ts";

describeUpgrade({ title: "1.2.0", name: RELEASE_1_2_0, readsOurFormat: true, shownAs: /^Quorate 1\.2\.0$/ });
describeUpgrade({ title: "1.1.0", name: RELEASE_1_1_0, readsOurFormat: true, shownAs: /^Quorate 1\.1\.0$/ });
