/**
 * The site's search. VitePress builds a MiniSearch index with `INDEX_OPTIONS`, one document per section, and its search
 * box loads this module in place of MiniSearch (see .vitepress/config.ts). MiniSearch scores each word of a query, and
 * `search` combines those scores.
 */
import MiniSearch, { type Options, type SearchOptions, type SearchResult } from "minisearch";
import { stemmer } from "stemmer";
import { STOP_WORDS, SYNONYMS } from "./search-words.ts";

/** Matches the parts of a name such as `UnknownOutcomeError`. */
const NAME_PARTS = /(?<=[a-z])[A-Z][a-z]+|\b[A-Z][a-z]+(?=[A-Z])/g;
/** The weight of a synonym, or of a longer word that starts with the typed one, relative to the word itself. */
const INEXACT = 0.6;
const SCORING: SearchOptions = { boost: { title: 2, titles: 1.2, text: 1 }, bm25: { k: 1.2, b: 0.5, d: 0.5 } };
const SYNONYM_STEMS = SYNONYMS.map((group) => wordsOf(group).map((word) => stemOf(word)));

export const INDEX_OPTIONS: Options = {
  fields: ["title", "titles", "text"],
  storeFields: ["title", "titles"],
  tokenize: (text) => [...wordsOf(text), ...(text.match(NAME_PARTS) ?? [])],
  processTerm: (word) => stemOf(word),
};

/** The part of MiniSearch that VitePress's search box uses. */
// biome-ignore lint/style/noDefaultExport: the search box imports the default export of MiniSearch.
export default {
  loadJSON(json: string): { search(query: string): SearchResult[] } {
    const index = MiniSearch.loadJSON(json, INDEX_OPTIONS);
    return { search: (query) => search(index, query) };
  },
};

/** Returns the sections that match any keyword, best first. Matching more keywords, or more of a heading, ranks higher. */
export function search(index: MiniSearch, query: string): SearchResult[] {
  const words = wordsOf(query.toLowerCase());
  const keywords = keywordsOf(words);
  const sections = new Map<string, SearchResult[]>();
  for (const keyword of keywords) {
    for (const match of matchesOf(index, keyword, words)) {
      sections.set(match.id, [...(sections.get(match.id) ?? []), match]);
    }
  }
  return [...sections.values()].map((matches) => combine(matches, keywords.length)).sort((a, b) => b.score - a.score);
}

/** Returns each section's best match for one of the query's `words`, or for an alternative to it. */
function matchesOf(index: MiniSearch, word: string, words: readonly string[]): Iterable<SearchResult> {
  const find = (text: string, options?: SearchOptions) => index.search(text, { ...SCORING, ...options });
  const exact = find(word);
  // Only an unknown word can be a typo, and only a longer one, since "ttl" is one letter from "ctl".
  const fuzzy = exact.length === 0 && word.length > 4 && 0.2;
  const prefix = exact.length === 0 || word === words.at(-1);
  const i = words.indexOf(word);
  // "Back up" also finds "backup".
  const compounds = [words[i - 1] && words[i - 1] + word, words[i + 1] && word + words[i + 1]];
  const synonyms = SYNONYMS.filter((_, group) => SYNONYM_STEMS[group]!.includes(stemOf(word))).flatMap(wordsOf);
  const matches = [
    ...exact,
    ...compounds.flatMap((compound) => (compound ? find(compound) : [])),
    ...find(word, { fuzzy, prefix, boostTerm: () => (exact.length === 0 ? 1 : INEXACT) }),
    ...synonyms.flatMap((synonym) => find(synonym, { boostTerm: () => INEXACT })),
  ];
  return new Map(matches.sort((a, b) => a.score - b.score).map((match) => [match.id, match])).values();
}

/** Returns one result from a section's matches, of which there is at most one per keyword. */
function combine(matches: readonly SearchResult[], keywordCount: number): SearchResult {
  const section = matches[0]!;
  const stems = matches.flatMap(({ terms }) => terms);
  const heading = keywordsOf(wordsOf(section.title.toLowerCase()));
  const headingShare = heading.filter((word) => stems.includes(stemOf(word))).length / (heading.length || 1);
  const sum = matches.reduce((total, { score }) => total + score, 0);
  return {
    ...section,
    score: sum * (matches.length / keywordCount) * (1 + headingShare / 2) * weightOf(section.id),
    // The search box highlights these keys, and the stem "retri" is not a part of "retry".
    match: Object.fromEntries(stems.flatMap((stem) => [stem, stem.replace(/i$/, "y")]).map((text) => [text, []])),
  };
}

/** Prefers a procedure to its reference, and the manual to the client's types, the changelog and the internals. */
function weightOf(url: string): number {
  if (url.includes("/docs/guides/")) return 1.3;
  return /\/docs\/(start|concepts|reference)\/|\/(overview|SECURITY|bench\/RESULTS)\./.test(url) ? 1 : 0.5;
}

/** Keeps "limitations" apart from "limit", so that a search for the project's limitations does not match every size limit. */
function stemOf(word: string): string {
  return /^limitations?$/i.test(word) ? "limitation" : stemmer(word);
}

/** Omits the HTML entities that VitePress leaves in the text, and the endings of "won't" and "etcd's". */
function wordsOf(text: string): string[] {
  return text.replace(/&#?\w+;|(?<=\w)['’]\w+/g, " ").match(/[\p{L}\p{N}]+/gu) ?? [];
}

/** Drops repetitions, and the stop words unless there is nothing else. */
function keywordsOf(words: readonly string[]): string[] {
  const keywords = words.filter((word) => !STOP_WORDS.has(word));
  return [...new Set(keywords.length > 0 ? keywords : words)];
}
