// Turns views into elements, and keeps them up to date (docs/decisions/0063-the-console.md).
//
// How to write a page:
//
//   export const Queue = component(props => {       // Runs once. `props` always holds the latest arguments.
//     const queue = resource(() => path`queues/${props.name}`, { everyMs: 1000 });
//     const form = { note: '' };                    // State is ordinary variables.
//     return () => html`                            // Runs at every redraw.
//       ${pageHeader({ title: props.name }, html`<button onclick=${purge} disabled=${!queue.data}>Purge</button>`)}
//       <input aria-label="Note" ${bind(form, 'note')}>
//       ${whenLoaded(queue, data => html`<p class="note ${data.ready > 0 && 'warn'}">${fmt.count(data.ready)} ready</p>`)}`;
//   });
//
// Add it to MENU in main.js, or use it in another view as ${Queue({ name })}. A part without state is a plain function.
//
// - In content, a value is a view, a list, or text. Text is never parsed. Booleans, null and undefined show nothing, but 0
//   shows "0", so write `list.length > 0 && html`. A template has no entities or comments: write the character, or ${'<'}.
// - In an attribute, false, null and undefined omit it. In place of an attribute, an object gives several. `onEVENT` takes a
//   function, `style` an object, and `ref` a function that gets the element when it has entered the document.
// - The whole page is redrawn after each event handler (and its promise), each response of a resource and each change of the
//   address. Call redraw() if you change state at any other time.
// - An element or a component stays, with its focus, scroll position and state, while the same template or component is at
//   the same place. Give `key` to the items of a list that can shift; another key also starts a component anew.
//   An input's `value` is written only when it changes, so a redraw never undoes typing.
import { restoreFocus } from './focus.js';

const HOLE = '\0'; // Stands for a value while a template is parsed.
const TOKEN = /<\/([\w-]+)>|<([\w-]+)((?:"[^"]*"|[^">])*?)(\/?)>|\0|[^<\0]+|</g;
const ATTRIBUTE = /([\w-]+)(?:="([^"]*)"|=(\0))?|\0/g;
const VOID_TAGS = ['br', 'hr', 'img', 'input'];
const SVG_NAMESPACE = 'http://www.w3.org/2000/svg';

// ---- views ----

/** Describes an element, or without `tag` a component. Views with the same `type` and key share their element or state. */
class View {
  constructor(type, tag, { key, ...props }, children) {
    Object.assign(this, { type, tag, key, props, children, hasComponent: !tag || hasComponent(children) });
  }
}

const hasComponent = view => (Array.isArray(view) ? view.some(hasComponent) : view instanceof View && view.hasComponent);
const isAbsent = value => value === false || value === null || value === undefined;

function parseAttribute([, name, quoted = '', hole]) {
  if (!name) return next => Object.entries(next() || {});
  if (hole) return next => [[name, next()]];
  const piece = value => (isAbsent(value) ? '' : value);
  return next => [[name, quoted.replaceAll(HOLE, () => piece(next()))]];
}

/** Returns a template's top-level nodes. A node is text, HOLE or {tag, attributes, children}. */
function parse(strings) {
  // As in HTML, white space collapses. The indentation around a template and before an end tag is dropped.
  const source = strings.join(HOLE).replace(/^\s*\n\s*|\n\s*$|\n\s*(?=<\/)/g, '').replace(/\s+/g, ' ');
  const open = [{ children: [] }];
  const fail = () => { throw new SyntaxError(`A template's tags do not match: ${source}`); };
  for (const [text, closed, tag, attributes, isEmpty] of source.matchAll(TOKEN)) {
    if (closed) {
      if (open.pop().tag !== closed) fail();
    } else if (tag) {
      const node = { tag, attributes: Array.from(attributes.matchAll(ATTRIBUTE), parseAttribute), children: [] };
      open.at(-1).children.push(node);
      if (!isEmpty && !VOID_TAGS.includes(tag)) open.push(node);
    } else {
      open.at(-1).children.push(text === '<' ? fail() : text);
    }
  }
  return open.length === 1 ? open[0].children : fail();
}

const templates = new WeakMap();

/** The tag of templates. Only their constant parts are parsed, and only once. */
export function html(strings, ...values) {
  if (!templates.has(strings)) templates.set(strings, parse(strings));
  let used = 0;
  const next = () => values[used++];
  const fill = node => {
    if (!node.tag) return node === HOLE ? next() : node;
    return new View(node, node.tag, Object.fromEntries(node.attributes.flatMap(read => read(next))), node.children.map(fill));
  };
  const views = templates.get(strings).map(fill);
  return views.length === 1 ? views[0] : views;
}

/** Returns the view of an element whose tag is computed. The tag must not come from data. */
export const element = (tag, attributes, content) => new View(tag, tag, attributes, content);

/** Returns the outermost elements of a view, each with its attributes in `props`. */
export const elementsOf = view => [view].flat(Infinity).filter(part => part instanceof View);

/** Returns the text that a view shows, without that of its components. */
export function textOf(view) {
  if (Array.isArray(view)) return view.map(textOf).join('');
  return view instanceof View ? textOf(view.children) : isAbsent(view) || view === true ? '' : String(view);
}

/** Returns the attributes that tie an input, a textarea or a select to `object[member]`. */
export const bind = (object, member) => ({ value: object[member] ?? '', oninput: event => { object[member] = event.target.value; } });

const isSame = (a, b) => a?.length === b.length && b.every((value, i) => Object.is(value, a[i]));

/** Returns `compute` with a cache of its last result. A redraw skips a view that has not changed and has no component. */
export function memo(compute) {
  let last, result;
  return (...values) => {
    if (!isSame(last, values)) [result, last] = [compute(...values), values];
    return result;
  };
}

// ---- components ----

let starting; // The part whose setup function is running.

/** Defines a component. `setup(props)` returns the function that returns its view. */
export const component = setup => (props = {}) => new View(setup, undefined, props);

/** In a setup function: calls `react(...read())` before the first drawing, and before each one for which that list differs. */
export function watch(read, react) {
  const check = memo((...values) => { react(...values); });
  starting.watchers.push(() => check(...read()));
}

/** In a setup function: calls `cleanUp` when the component leaves the page. */
export function onRemove(cleanUp) { starting.cleanUps.push(cleanUp); }

/** Returns the component's current view. After an exception it keeps the previous one, and the rest of the page still works. */
function runComponent(part, { type: setup, props }) {
  try {
    part.props ??= {};
    for (const name in part.props) if (!(name in props)) delete part.props[name];
    Object.assign(part.props, props);
    if (!part.render) {
      starting = Object.assign(part, { watchers: [], cleanUps: part.cleanUps ?? [] });
      part.render = setup(part.props);
    }
    for (const check of part.watchers) check();
    part.content = part.render();
  } catch (error) {
    reportError(error);
  }
  starting = undefined;
  return part.content;
}

// ---- the document ----
// A part is what has been drawn for a view: {type, key, view, children}, and `node` if it is text or an element.

function remove(part) {
  part.cleanUps?.forEach(cleanUp => cleanUp());
  part.children.forEach(remove);
}

const nodesOf = part => part.node ?? part.children.flatMap(nodesOf);

/** Makes the parts' nodes the children of `parent`. The node with the focus is never moved, because it would lose it. */
function arrange(parent, parts) {
  const nodes = new Set(parts.flatMap(nodesOf));
  for (const child of [...parent.childNodes]) if (!nodes.has(child)) child.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

const listener = handle => event => {
  redraw();
  const result = handle(event);
  if (result instanceof Promise) result.finally(redraw);
};

function setAttributes(node, now, before) {
  for (const name in { ...before, ...now }) {
    const value = now[name];
    // A select loses its value when its options change.
    if (value === before?.[name] && !(name === 'value' && node instanceof HTMLSelectElement)) continue;
    if (name === 'ref') {
      if (!before) afterDraw(() => value(node));
    } else if (name.startsWith('on')) {
      node[name] = value ? listener(value) : null;
    } else if (name === 'style') {
      for (const property in { ...before?.style, ...value }) node.style[property] = value?.[property] ?? '';
    } else if (name === 'checked') {
      node.checked = value;
    } else if (name === 'value' && node.matches('input, textarea, select')) {
      if (node.value !== String(value ?? '')) node.value = value ?? '';
    } else if (isAbsent(value)) {
      node.removeAttribute(name);
    } else {
      node.setAttribute(name, value);
    }
  }
}

const keyOf = view => (view instanceof View ? view.key : undefined);

function typeOf(view) {
  if (view instanceof View) return view.type;
  if (Array.isArray(view)) return Array;
  return isAbsent(view) || view === true || view === '' ? null : Text;
}

/** Returns the parts for a list of views. It reuses the old part with the same key, or else with the same index. */
function drawList(parts, views, inSvg) {
  const unused = Map.groupBy(parts, (part, i) => part.key ?? i);
  const drawn = (Array.isArray(views) ? views : [views]).map((view, i) => draw(unused.get(keyOf(view) ?? i)?.shift(), view, inSvg));
  for (const rest of unused.values()) rest.forEach(remove);
  return drawn;
}

function draw(old, view, inSvg) {
  if (old && old.view === view && !Array.isArray(view) && !hasComponent(view)) return old;
  const type = typeOf(view), key = keyOf(view), fits = old && old.type === type && old.key === key;
  if (old && !fits) remove(old);
  const part = fits ? old : { type, key, children: [] };
  if (type === Text) {
    part.node ??= new Text();
    if (part.node.data !== String(view)) part.node.data = view; // A write would end the user's selection.
  } else if (type === Array) {
    part.children = drawList(part.children, view, inSvg);
  } else if (type && !view.tag) {
    part.children = [draw(part.children[0], runComponent(part, view), inSvg)];
  } else if (type) {
    const isSvg = inSvg || view.tag === 'svg';
    part.node ??= isSvg ? document.createElementNS(SVG_NAMESPACE, view.tag) : document.createElement(view.tag);
    part.children = drawList(part.children, view.children, isSvg);
    arrange(part.node, part.children);
    setAttributes(part.node, view.props, part.view?.props);
  }
  part.view = view;
  return part;
}

let drawPage, isScheduled = false;
const afterwards = [];

/** Redraws the page as soon as the running code has returned. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  queueMicrotask(() => {
    isScheduled = false;
    drawPage?.();
    for (const callback of afterwards.splice(0)) callback();
    restoreFocus();
  });
}

/** In a watcher: calls `callback` when the current drawing is in the document. */
export function afterDraw(callback) { afterwards.push(callback); }

/** Shows the view that `render` returns in `container`, from now on. */
export function mount(container, render) {
  let parts = [];
  drawPage = () => arrange(container, parts = drawList(parts, render(), false));
  redraw();
}
