/**
 * Chooses how much of a sweep a test runs: a number of seeds or steps, or the stride between crash points.
 * `npm run test:all` sets QUORATE_TEST_THOROUGH=1 and gets `thorough`; every other run gets `quick`.
 *
 * Only thoroughness may differ. The test makes the same assertions in both modes, including those that the sweep has
 * reached certain situations.
 */
export function sweep<Extent>({ quick, thorough }: { readonly quick: Extent; readonly thorough: Extent }): Extent {
  return process.env.QUORATE_TEST_THOROUGH === "1" ? thorough : quick;
}
