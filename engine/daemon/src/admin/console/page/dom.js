// Renders the page from descriptions of its elements. Existing elements are updated in place, so that a refresh keeps
// the focus, the selection and scroll positions. Strings always become text, never markup.

/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Attributes */
/** @typedef {{name: string, attributes: Attributes, children: Child[]}} Description */
/** @typedef {Description | string | number | null | undefined | false | Children} Child */
/** @typedef {Child[]} Children */

const SVG = "http://www.w3.org/2000/svg";

/** The key and the last description of each rendered node. @type {WeakMap<Node, [string, Description | string]>} */
const rendered = new WeakMap();

/**
 * Describes an element.
 * @param {string} name
 * @param {Attributes} [attributes] `key` identifies an element among siblings that can move. `onclick` and the like are
 *   event handlers. `value` and `checked` set the state of a field; a field without them keeps what was typed.
 * @param {Child[]} children
 * @returns {Description}
 */
export function h(name, attributes = {}, ...children) {
  return { name, attributes, children };
}

/**
 * Returns the children with their keys. Without an explicit key the position counts, including omitted children.
 * @param {Child[]} children
 * @param {string} prefix
 * @returns {[string, Description | string][]}
 */
function keyed(children, prefix) {
  return children.flatMap((child, at) => {
    if (child === null || child === undefined || child === false || child === "") {
      return [];
    }
    if (Array.isArray(child)) {
      return keyed(child, `${prefix}${at}.`);
    }
    if (typeof child !== "object") {
      return [[`${prefix}${at}`, String(child)]];
    }
    const { key } = child.attributes;
    return [[`${prefix}${key === undefined ? at : `=${key}`} ${child.name}`, child]];
  });
}

/**
 * @param {HTMLInputElement} field
 * @param {string} value
 */
function setValue(field, value) {
  if (field.value === value) {
    return;
  }
  const { selectionStart, selectionEnd, scrollTop } = field;
  field.value = value;
  if (field === document.activeElement && typeof selectionStart === "number") {
    field.setSelectionRange(selectionStart, selectionEnd);
  }
  field.scrollTop = scrollTop;
}

/**
 * @param {Element} element
 * @param {Attributes} before
 * @param {Description} description
 */
function update(element, before, { attributes, children }) {
  for (const name of Object.keys({ ...before, ...attributes })) {
    const value = attributes[name];
    if (value === before[name] || ["key", "value", "checked"].includes(name)) {
      continue;
    }
    if (name.startsWith("on")) {
      Reflect.set(element, name, value || null);
    } else if (value === undefined || value === null || value === false) {
      element.removeAttribute(name);
    } else {
      element.setAttribute(name, value === true ? "" : String(value));
    }
  }
  updateChildren(element, children);
  const field = /** @type {HTMLInputElement} */ (element);
  if (attributes.value !== undefined) {
    setValue(field, String(attributes.value));
  }
  if (attributes.checked !== undefined) {
    field.checked = Boolean(attributes.checked);
  }
}

/**
 * @param {Element} parent
 * @param {Description | string} child
 */
function create(parent, child) {
  if (typeof child === "string") {
    return document.createTextNode("");
  }
  const isSvg = child.name === "svg" || parent.namespaceURI === SVG;
  return isSvg ? document.createElementNS(SVG, child.name) : document.createElement(child.name);
}

/**
 * @param {Element} parent
 * @param {Child[]} children
 */
function updateChildren(parent, children) {
  const wanted = new Map(keyed(children, ""));
  /** @type {Map<string, ChildNode>} */
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    const key = rendered.get(node)?.[0];
    if (key !== undefined && wanted.has(key)) {
      kept.set(key, node);
    } else {
      node.remove();
    }
  }
  let next = parent.firstChild;
  for (const [key, child] of wanted) {
    const node = kept.get(key) ?? create(parent, child);
    const before = rendered.get(node)?.[1];
    if (child !== before) {
      rendered.set(node, [key, child]);
      if (typeof child === "string") {
        node.nodeValue = child;
      } else {
        update(/** @type {Element} */ (node), typeof before === "object" ? before.attributes : {}, child);
      }
    }
    if (node === next) {
      next = node.nextSibling;
    } else {
      parent.insertBefore(node, next);
    }
  }
}

/** @type {() => Child} */
let describePage = () => null;

/** @param {() => Child} describe Describes the whole page from the current state. */
export function mount(describe) {
  describePage = describe;
}

/** The element that has the focus, or had it last. @type {Element | null} */
let lastFocused = null;
document.addEventListener("focusin", () => {
  lastFocused = document.activeElement;
});

/** Brings the page up to date with the state. */
export function draw() {
  const focused = document.activeElement;
  updateChildren(/** @type {Element} */ (document.getElementById("app")), [describePage()]);
  const isGone = lastFocused && (!lastFocused.isConnected || lastFocused.matches(":disabled"));
  if (isGone && [document.body, lastFocused].includes(document.activeElement)) {
    // The keyboard continues at the innermost heading that can take the focus, not at the start of the page.
    const headings = /** @type {HTMLElement[]} */ ([...document.querySelectorAll(":is(h1, h2)[tabindex]")]);
    headings.at(-1)?.focus({ preventScroll: true });
  } else if (focused instanceof HTMLElement && focused.isConnected && document.activeElement === document.body) {
    // An element loses the focus when it moves among its siblings.
    focused.focus({ preventScroll: true });
  }
}
