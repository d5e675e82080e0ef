/** Waits until a joining member is a voter, so that it fetches the CA key before the other voters can be removed. */
import { sleep, type Timers } from "@quorate/platform";

const POLL_MS = 200;
/**
 * How long a member that is a voter still waits for the answer to its request for promotion. The answer also says that
 * the member that it replaces is removed. This must be well below the pause that `cluster resize` makes before it
 * removes the last old voter.
 */
export const ANSWER_GRACE_MS = 2000;

/**
 * Settles as the request for promotion does, or resolves {@link ANSWER_GRACE_MS} after `isVoter` has become true.
 * The request can stay unanswered although the member was promoted. `request` must stop retrying once `isAbandoned`
 * returns true.
 */
export async function untilPromoted(
  timers: Timers,
  isVoter: () => boolean,
  request: (isAbandoned: () => boolean) => Promise<void>,
): Promise<void> {
  let isOver = false;
  const poll = async (): Promise<void> => {
    while (!isOver && !isVoter()) await sleep(timers, POLL_MS);
    if (!isOver) await sleep(timers, ANSWER_GRACE_MS);
  };
  try {
    await Promise.race([request(() => isOver), poll()]);
  } finally {
    isOver = true;
  }
}
