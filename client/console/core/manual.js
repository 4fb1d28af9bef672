// Loads and searches the manual, which the node serves so that runbooks work without internet access.
// A file is named by its path from docs/, such as "how-to/trace.md" or "../README.md".

const EXCERPT = { before: 60, after: 160 }; // In characters.
const CONCURRENT_READS = 4; // A browser opens six connections, and the console's heartbeat must not wait for one.

const nameOf = path => (path.startsWith('docs/') ? path.slice('docs/'.length) : `../${path}`);

/** Returns the file, with its anchor, to which a relative link in `file` leads. */
export function resolve(href, file) {
  const { pathname, hash } = new URL(href, `file:///docs/${file}`);
  return nameOf(pathname.slice(1)) + decodeURIComponent(hash);
}

/** Returns the URL of a file. No name leads out of the manual. */
export const urlOf = file => `console/manual${new URL(`file:///docs/${file}`).pathname}`;

/** Returns the anchor that GitHub gives a heading. */
export const anchor = heading => heading.toLowerCase().replace(/[^\p{L}\p{N}_ -]/gu, '').replaceAll(' ', '-');

async function fetchText(url) {
  const response = await fetch(url).catch(() => null);
  if (!response?.ok) throw new Error('This part of the manual could not be loaded.');
  return response.text();
}

export const readFile = file => fetchText(urlOf(file));
export const listPages = async () => (await fetchText('console/manual.txt')).split('\n').filter(path => path.endsWith('.md')).map(nameOf);

const plainText = markdown => markdown.replace(/<!--.*?-->|```\w*|`|\*\*|\*\b|\b\*|-{3,}/gs, '').replace(/!?\[([^\]]*)\]\([^)]*\)/g, '$1')
  .replace(/\|[|\s]*/g, ' · ').replace(/^[\s·]+|\s+/g, ' ');

function splitPage(file, markdown) {
  const withIndentedCode = markdown.replace(/^```.*?^```/gms, code => code.replaceAll('\n', '\n ')); // A shell comment is no heading.
  const parts = withIndentedCode.split(/^#+ /m).slice(1).map(part => part.match(/^([^\n]*)(.*)/s));
  return parts.map(([, heading, body], i) => ({
    target: i ? `${file}#${anchor(heading)}` : file, page: plainText(parts[0][1]), heading: plainText(heading), text: plainText(body),
    terms: body.match(/(?<=^\| `)[^`]+/gm) ?? [],
  }));
}

let allSections;

/** Returns the sections of all pages except the decision records, as {target, page, heading, text, terms}. The terms are
 * the names that its tables define, such as settings. */
export async function loadSections() {
  if (allSections) return allSections;
  const files = (await listPages()).filter(file => !file.startsWith('decisions/')), unread = files.entries(), pages = [];
  await Promise.all(Array.from({ length: CONCURRENT_READS }, async () => {
    for (const [i, file] of unread) pages[i] = splitPage(file, await readFile(file));
  }));
  return allSections = pages.flat();
}

/** Ranks the guides before the references, and those before the pages for Flotilla's developers. */
function importance(target) {
  if (/^(internals\/|\.\.\/(CONTRIBUTING|CHANGELOG))/.test(target)) return 0.25;
  return target.startsWith('reference/') ? 0.7 : 1;
}

/** Returns the sections that contain every word of `query`, the best first. The odd items of their `excerpt` are the matches. */
export function search(sections, query) {
  const words = query.trim().split(/\s+/).map(word => word.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&').replace(/^\w/, '(?<![a-z])$&'));
  const patterns = words.map(word => new RegExp(word, 'gi')), phrase = new RegExp(words.join('.'), 'gi'), any = new RegExp(`(${words.join('|')})`, 'i');

  // As in BM25, repetitions count less and less, and less in a long text. A match in a heading outweighs them.
  const weigh = ({ page, heading, text }, pattern) => {
    const count = text.match(pattern)?.length ?? 0;
    return (heading.match(pattern) ? 2 : 0) + (page.match(pattern) ? 0.5 : 0) + count / (count + 1 + text.length / 2000);
  };
  return sections.filter(section => patterns.every(pattern => weigh(section, pattern))).map(section => {
    const { target, text, terms } = section, bonus = terms.includes(query.trim()) ? 4 : 0;
    const score = [...patterns, phrase].reduce((sum, pattern) => sum + weigh(section, pattern), bonus) * importance(target);
    const at = Math.max(text.search(phrase), text.search(any)), start = text.lastIndexOf(' ', at - EXCERPT.before), end = text.indexOf(' ', at + EXCERPT.after);
    return { ...section, score, excerpt: `${start > 0 ? '…' : ''}${end < 0 ? text.slice(start) : `${text.slice(start, end)} …`}`.split(any) };
  }).sort((a, b) => b.score - a.score);
}
