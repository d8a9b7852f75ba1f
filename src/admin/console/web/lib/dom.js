// Views are functions that describe elements. Each redraw applies only the differences to the document, so that focus,
// selection, scroll positions and input survive updates. Strings always become text nodes.

import { visible } from './text.js';

/**
 * @typedef {View | string | number | false | null | undefined | Children} Child
 * @typedef {Child[]} Children
 * @typedef {{tag: string, props: Props, children: Children}} View
 * @typedef {{key: string, view: View | string, node: ChildNode}} Drawn
 */

/**
 * Attributes and event handlers. `key` identifies an element in a list, and `mounted` runs once it is in the document.
 * @typedef {object} Handlers
 * @property {(element: HTMLElement) => void} [mounted]
 * @property {(event: MouseEvent) => unknown} [onclick]
 * @property {(event: Event & {target: HTMLInputElement}) => unknown} [oninput]
 * @property {(event: Event & {target: HTMLInputElement}) => unknown} [onchange]
 * @property {(event: Event) => unknown} [onsubmit]
 * @property {(event: Event) => unknown} [oncancel]
 * @property {(event: KeyboardEvent) => unknown} [onkeydown]
 * @property {(event: PointerEvent & {currentTarget: Element}) => unknown} [onpointermove]
 * @typedef {Handlers & Record<string, unknown>} Props
 */

const NOT_ATTRIBUTES = new Set(['key', 'mounted', 'value', 'checked']);
const SVG = 'http://www.w3.org/2000/svg';
/** @type {WeakMap<Element, Drawn[]>} */
const drawnChildren = new WeakMap();
let draw = () => {};
let isScheduled = false;

/**
 * Describes an element.
 * @param {string} selector A tag and its classes, such as `p.muted`.
 * @param {Props} [props]
 * @param {Children} children
 * @returns {View}
 */
export function h(selector, props = {}, ...children) {
  if (!selector.includes('.')) return { tag: selector, props, children };
  const [tag, ...classes] = selector.split('.');
  return { tag, props: { ...props, class: [...classes, props.class].filter(Boolean).join(' ') || null }, children };
}

/** Draws `view` into `root`, now and after every `redraw`. @param {Element} root @param {() => Child} view */
export function mount(root, view) {
  draw = () => render(root, [view()]);
  redraw();
}

/** Schedules a redraw. Event handlers need not call it. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  queueMicrotask(() => {
    isScheduled = false;
    draw();
  });
}

/** Updates the children of `parent` to match their description. @param {Element} parent @param {Children} children */
export function render(parent, children) {
  const wanted = flatten(children, '', new Map());
  /** @type {Map<string, Drawn>} */
  const kept = new Map();
  // Removing first means that the remaining nodes need not move, which would take the focus from them.
  for (const drawn of drawnChildren.get(parent) ?? []) {
    if (wanted.has(drawn.key)) kept.set(drawn.key, drawn);
    else drawn.node.remove();
  }
  let position = parent.firstChild;
  const drawn = [...wanted].map(([key, view]) => {
    const before = kept.get(key);
    const node = before?.node ?? create(parent, view);
    if (node === position) position = node.nextSibling;
    else parent.insertBefore(node, position);
    if (typeof view !== 'string') update(/** @type {HTMLElement} */ (node), view, /** @type {View=} */ (before?.view));
    else if (view !== before?.view) node.nodeValue = visible(view);
    return { key, view, node };
  });
  drawnChildren.set(parent, drawn);
}

/**
 * Identifies each child by its position in the nested arrays, so that optional children do not shift their siblings.
 * @param {Children} children @param {string} path @param {Map<string, View | string>} views
 */
function flatten(children, path, views) {
  children.forEach((child, index) => {
    if (child === false || child === null || child === undefined || child === '') return;
    if (Array.isArray(child)) flatten(child, `${path}${index}.`, views);
    else if (typeof child !== 'object') views.set(`${path}${index}`, String(child));
    else {
      const key = `${path}${child.tag}=${child.props.key}`;
      views.set(child.props.key === undefined || views.has(key) ? `${path}${index}${child.tag}` : key, child);
    }
  });
  return views;
}

/** @param {Element} parent @param {View | string} view @returns {ChildNode} */
function create(parent, view) {
  if (typeof view === 'string') return document.createTextNode('');
  return document.createElementNS(view.tag === 'svg' ? SVG : parent.namespaceURI, view.tag);
}

/** @param {HTMLElement} element @param {View} view @param {View} [before] */
function update(element, view, before) {
  const { mounted, value, checked } = view.props;
  for (const name in before?.props) if (!(name in view.props)) setAttribute(element, name, null);
  for (const name in view.props) {
    if (view.props[name] !== before?.props[name] && !NOT_ATTRIBUTES.has(name))
      setAttribute(element, name, view.props[name]);
  }
  render(element, view.children);
  // A `select` needs its options first. Assigning an equal value to an input would move its caret.
  const isNewValue = value !== undefined && (view.tag === 'select' || value !== before?.props.value);
  if (isNewValue && value !== Reflect.get(element, 'value')) Reflect.set(element, 'value', value);
  if (checked !== undefined) Reflect.set(element, 'checked', checked);
  if (!before) mounted?.(element);
}

/** @param {Element} element @param {string} name @param {unknown} value */
function setAttribute(element, name, value) {
  if (name.startsWith('on')) Reflect.set(element, name, typeof value === 'function' ? withRedraw(value) : null);
  else if (value === null || value === undefined || value === false) element.removeAttribute(name);
  else element.setAttribute(name, visible(String(value)));
}

/** @param {Function} handler */
function withRedraw(handler) {
  return (/** @type {Event} */ event) => {
    const result = handler(event);
    redraw();
    if (result instanceof Promise) void result.finally(redraw);
  };
}
