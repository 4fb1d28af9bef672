// The manual and its search. Marked only parses a page. The elements are built from its tokens, so that no text in the
// console is ever interpreted as HTML.
import { emptyState, SearchBox, whenLoaded } from '../components/widgets.js';
import { plural } from '../core/format.js';
import { anchor, loadSections, readFile, resolve, search, urlOf } from '../core/manual.js';
import { link, manualLink, route } from '../core/route.js';
import { afterDraw, component, element, html, memo, redraw, watch } from '../core/view.js';

const RESULTS_SHOWN = 30;
const ENTITIES = { amp: '&', lt: '<', gt: '>', quot: '"', '#39': "'" };
const TAGS = { paragraph: 'p', blockquote: 'blockquote', strong: 'b', em: 'em', list_item: 'li', codespan: 'code' };

const unescape = text => text.replace(/&(amp|lt|gt|quot|#39);/g, (_, name) => ENTITIES[name]);
const targetOf = (href, file) => (/^(https?|mailto):/.test(href) ? href : manualLink(resolve(href, file)));

function renderToken(file, token) {
  const inside = ({ tokens, items, text = '' }) => (tokens ?? items)?.map(t => renderToken(file, t)) ?? unescape(text);
  const row = (tag, cells) => html`<tr>${cells.map(cell => element(tag, {}, inside(cell)))}</tr>`;
  switch (token.type) {
    case 'heading': return element(`h${token.depth}`, { id: `at-${anchor(token.text)}` }, inside(token));
    case 'code': return html`<pre tabindex="0">${token.text}</pre>`;
    case 'list': return element(token.ordered ? 'ol' : 'ul', { start: token.start || null }, inside(token));
    case 'link': return html`<a href=${targetOf(token.href, file)}>${inside(token)}</a>`;
    case 'table': return html`<div class="card flush scroll"><table>${row('th', token.header)}${token.rows.map(r => row('td', r))}</table></div>`;
    case 'image': return html`<img src=${urlOf(resolve(token.href, file))} alt=${unescape(token.text)}>`;
    case 'html': return null;
    default: return TAGS[token.type] ? element(TAGS[token.type], {}, inside(token)) : inside(token);
  }
}

/** Returns the view of a page, or of a file that a page links to, such as an example. */
export const renderFile = (file, text) => html`
  <article>${file.endsWith('.md') ? marked.lexer(text).map(token => renderToken(file, token)) : html`
    <div class="page-header"><h1>${file.replace('../', '')}</h1><a class="button" href=${urlOf(file)} download=${file.split('/').pop()}>Download</a></div>
    <pre tabindex="0">${text}</pre>`}
  </article>`;

/** Returns an object for whenLoaded, which receives the result of `promise`. */
function awaited(promise) {
  const result = {};
  promise.then(data => { result.data = data; }, error => { result.error = error; }).then(redraw);
  return result;
}

const Page = component(({ file }) => {
  const article = awaited(readFile(file).then(text => renderFile(file, text)));
  watch(() => [route.query.at, article.data], at => afterDraw(() => document.getElementById(`at-${at}`)?.scrollIntoView()));
  return () => whenLoaded(article, view => view);
});

function resultList(sections, query) {
  const found = search(sections, query);
  return !found.length ? emptyState('No matches', `No section of the manual contains all words of “${query}”.`) : html`
    <h1 aria-live="polite">${plural(found.length, 'result')} ${found.length > RESULTS_SHOWN && html`<span class="muted">(the best ${RESULTS_SHOWN} are shown)</span>`}</h1>
    <ol class="results stack">${found.slice(0, RESULTS_SHOWN).map(({ target, page, heading, excerpt }) => html`
      <li>
        <h2><a href=${manualLink(target)}>${heading}</a> ${page !== heading && html`<span class="muted">in ${page}</span>`}</h2>
        <p>${excerpt.map((part, i) => (i % 2 ? html`<mark>${part}</mark>` : part))}</p>
      </li>`)}
    </ol>`;
}

const Results = component(props => {
  const sections = awaited(loadSections()), list = memo(resultList);
  return () => whenLoaded(sections, data => list(data, props.query));
});

export const Docs = ({ key, name: file = 'README.md' }) => html`
  <div key=${key} class="stack manual">
    <div class="section-header"><a class="parent" href=${link('docs')}>Contents</a>${SearchBox({ label: 'Search the manual' })}</div>
    ${route.query.search?.trim() ? Results({ query: route.query.search }) : Page({ file })}
  </div>`;
