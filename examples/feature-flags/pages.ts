/** Renders the two halves of a page, in the colors of the old or the new shop. */

/** `user` may be any text. `offers` is HTML. */
export function pageHtml(user: string, isNew: boolean, offers: string): string {
  return `<!doctype html>
<title>Shop</title>
${half(isNew, `Welcome to the ${nameOf(isNew)} shop, ${escaped(user)}`)}
${offers}`;
}

export function offersHtml(isNew: boolean): string {
  return `${half(isNew, `Offers of the ${nameOf(isNew)} shop`)}\n`;
}

function nameOf(isNew: boolean): string {
  return isNew ? "new" : "old";
}

function half(isNew: boolean, html: string): string {
  return `<h1 style="background: ${isNew ? "gold" : "lightgray"}; margin: 0; padding: 1em">${html}</h1>`;
}

/** Escapes text for HTML. */
function escaped(text: string): string {
  return text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}
