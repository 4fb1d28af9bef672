// The manual, which the node serves so that runbooks work without internet access. Marked only parses it. Vue builds
// the elements, so that no text in the console is ever interpreted as HTML.
import { manualLink, route } from '../core/route.js';

const FILE_NAME = /^([\w-]+\/)*[\w-]+\.md$/;
const ENTITIES = { amp: '&', lt: '<', gt: '>', quot: '"', '#39': "'" };
const TAGS = { paragraph: 'p', blockquote: 'blockquote', strong: 'b', em: 'em', list_item: 'li', codespan: 'code' };

const unescape = text => text.replace(/&(amp|lt|gt|quot|#39);/g, (_, name) => ENTITIES[name]);
const anchor = heading => heading.toLowerCase().replace(/[^\w -]/g, '').replaceAll(' ', '-');

/** Returns the target of a link in `file`, or undefined if it is a source file. */
function resolve(href, file) {
  if (/^https?:/.test(href)) return href;
  const { pathname, hash } = new URL(href, `file:///docs/${file}`), name = pathname.replace('/docs/', '');
  return FILE_NAME.test(name) ? manualLink(name + hash) : undefined;
}

function renderToken(h, file, token) {
  const inside = ({ tokens, items, text = '' }) => (tokens ?? items)?.map(t => renderToken(h, file, t)) ?? unescape(text);
  const row = (tag, cells) => h('tr', cells.map(cell => h(tag, inside(cell))));
  switch (token.type) {
    case 'heading': return h(`h${token.depth}`, { attrs: { id: `at-${anchor(token.text)}` } }, inside(token));
    case 'code': return h('pre', { attrs: { tabindex: 0 } }, token.text);
    case 'list': return h(token.ordered ? 'ol' : 'ul', { attrs: { start: token.start || null } }, inside(token));
    case 'link': return h('a', { attrs: { href: resolve(token.href, file) } }, inside(token));
    case 'table': return h('div', { class: 'card flush scroll' }, [h('table', [row('th', token.header), token.rows.map(r => row('td', r))])]);
    case 'html': case 'image': return null;
    default: return TAGS[token.type] ? h(TAGS[token.type], inside(token)) : inside(token);
  }
}

export const Docs = {
  props: ['name'],
  data: () => ({ text: '' }),
  computed: { file() { return this.name || 'README.md'; } },
  async created() {
    const response = FILE_NAME.test(this.file) && await fetch(`console/docs/${this.file}`).catch(() => false);
    this.text = response.ok ? await response.text() : '# This page of the manual could not be loaded';
    await this.$nextTick();
    this.$watch(() => route.query.at, at => document.getElementById(`at-${at}`)?.scrollIntoView(), { immediate: true });
  },
  render(h) { return h('article', marked.lexer(this.text).map(token => renderToken(h, this.file, token))); },
};
