/**
 * The place in the console that the address names: `#/keys//registry/pods` is the page "keys" at "/registry/pods". It stands
 * behind the "#", so that browsers keep it to themselves, and going back and forth works. `#/keys@17//registry/pods` is the same
 * place at a moment of the past.
 */
import { useEffect, useState } from "preact/hooks";

interface Route extends PageProps {
  readonly page: string;
}

/** What every page is given. */
export interface PageProps {
  /** What the address says behind the page's name, decoded: the key that is open, for instance. */
  readonly place: string;
  /** What the address says behind "@", decoded: a revision or a time (keys/point-in-time.ts). "" is the present. */
  readonly moment: string;
}

export function hrefOf(page: string, place = "", moment = ""): string {
  const at = moment === "" ? "" : `@${encodeURIComponent(moment).replaceAll("%3A", ":")}`;
  return `#/${page}${at}${place === "" ? "" : `/${encodeURIComponent(place).replaceAll("%2F", "/")}`}`;
}

export function goTo(page: string, place = "", moment = ""): void {
  location.hash = hrefOf(page, place, moment).slice(1);
}

/** The current place; the component is drawn again when it changes. */
export function useRoute(): Route {
  const [place, setPlace] = useState(readRoute);
  useEffect(() => {
    const changed = (): void => setPlace(readRoute());
    addEventListener("hashchange", changed);
    return () => removeEventListener("hashchange", changed);
  }, []);
  return place;
}

function readRoute(): Route {
  const [, page = "", moment = "", rest = ""] = /^#\/([^/@]*)@?([^/]*)\/?(.*)$/s.exec(location.hash) ?? [];
  return { page, place: decoded(rest), moment: decoded(moment) };
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
