/**
 * A preload that makes Node load the JavaScript in $QUORATE_REPLACEMENT in place of the module whose URL is
 * $QUORATE_REPLACED_MODULE. The module's file stays as it is.
 */
import { registerHooks } from "node:module";

const { QUORATE_REPLACED_MODULE: replaced, QUORATE_REPLACEMENT: source } = process.env;

registerHooks({
  load: (url, context, nextLoad) =>
    url === replaced ? { format: "module", source, shortCircuit: true } : nextLoad(url, context),
});
