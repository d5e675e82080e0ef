/** Reads a release's section of CHANGELOG.md, whose heading is "## VERSION", with "(unreleased)" until it is tagged. */

/**
 * Returns the section without its heading. Relative links lead to the tag's files in `repository`, or become plain text if
 * that is null. Throws an Error if there is no such section.
 */
export function releaseNotes(changelog: string, version: string, repository: string | null): string {
  const { body } = sectionOf(changelog, version);
  return body.replaceAll(/\[([^\]]+)\]\((?!\w+:)([^)\s]+)\)/g, (_, text: string, target: string) => {
    const path = target.startsWith("#") ? `CHANGELOG.md${target}` : target;
    return repository === null ? `${text} (\`${path}\`)` : `[${text}](${repository}/blob/v${version}/${path})`;
  });
}

/** Throws an Error with the reason unless these sources may be released under the git tag `tag`. */
export function checkTag(tag: string, changelog: string, version: string): void {
  if (tag !== `v${version}`) throw new Error(`the tag is ${tag}, but the version in package.json needs v${version}`);
  if (/unreleased/i.test(sectionOf(changelog, version).heading)) {
    throw new Error(`CHANGELOG.md still calls ${version} unreleased`);
  }
}

function sectionOf(changelog: string, version: string): { heading: string; body: string } {
  for (const section of changelog.split(/^## /m).slice(1)) {
    const [heading = "", ...lines] = section.split("\n");
    if (heading.split(" ")[0] === version) return { heading, body: `${lines.join("\n").trim()}\n` };
  }
  throw new Error(`CHANGELOG.md has no section "## ${version}"`);
}
