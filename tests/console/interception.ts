/** Makes something happen at an exact request of a page: another client's write, or a failure of the network. */
import type { Page } from "./browser.ts";

/** Sends the request, and loses its response. */
export const LOSE_RESPONSE = `await send(); throw new TypeError("Failed to fetch")`;
/** Fails the request without sending it. */
export const LOSE_REQUEST = `throw new TypeError("Failed to fetch")`;

/**
 * Runs `statements` in the page before its `ordinal`th request from now on (counted from 1) whose URL or body contains
 * `part`. They may await, and call `send()`. Unless they throw, the request is sent after them.
 */
export async function interceptOnce(page: Page, part: string, ordinal: number, statements: string): Promise<void> {
  await page.run(`{
    const fetch = window.fetch.bind(window);
    let count = 0;
    window.fetch = async (url, options) => {
      const send = () => fetch(url, options);
      const isMatch = (url + " " + options?.body).includes(${JSON.stringify(part)});
      if (isMatch) count++;
      if (isMatch && count === ${ordinal}) { ${statements} }
      return send();
    };
  }`);
}
