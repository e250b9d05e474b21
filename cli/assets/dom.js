// Builds and updates elements. Strings only ever become text nodes or attribute values, so a lock's
// name or note cannot inject markup.

export const $ = (selector) => document.querySelector(selector);

const present = (children) => children.flat(Infinity).filter((it) => it != null && it !== false);

function build(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value != null && value !== false) element.setAttribute(name, value);
  }
  element.append(...present(children));
  return element;
}

/** Creates an HTML element. Attributes and children that are null or false are omitted. */
export const h = (tag, attributes = {}, ...children) =>
  build(document.createElement(tag), attributes, children);

/** Creates an SVG element. */
export const svg = (tag, attributes = {}, ...children) =>
  build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** Gives `parent` these children. It reuses nodes, so a refresh keeps the focus and the selection. */
export function render(parent, ...children) {
  patchChildren(parent, h("div", {}, children));
}

function patchChildren(parent, model) {
  const [current, wanted] = [[...parent.childNodes], [...model.childNodes]];
  wanted.forEach((node, index) =>
    current[index] ? patch(current[index], node) : parent.append(node),
  );
  current.slice(wanted.length).forEach((node) => node.remove());
}

function patch(node, model) {
  if (node.isEqualNode(model)) return;
  if (node.nodeName !== model.nodeName || !(node instanceof Element))
    return node.replaceWith(model);
  for (const name of node.getAttributeNames()) {
    if (!model.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of model.attributes) node.setAttribute(name, value);
  patchChildren(node, model);
}

export const badge = (tone, text) => h("span", { class: `badge ${tone}` }, text);

export const muted = (...text) => h("span", { class: "muted" }, text);

export const note = (...text) => h("div", { class: "note" }, text);

export const empty = (text) => h("p", { class: "empty" }, text);

/** Creates a table. Each column is `[class, heading]`, and each row is a list of cells. */
export function table(name, columns, rows) {
  // A narrow layout has no row of headings, and shows them in the cells instead.
  const attributes = ([style, heading]) => ({
    class: style,
    "data-heading": typeof heading === "string" && heading,
  });
  const row = (tag, cells) =>
    h(
      "tr",
      {},
      cells.map((cell, index) => h(tag, attributes(columns[index]), cell)),
    );
  return h(
    "table",
    { class: name },
    h(
      "thead",
      {},
      row(
        "th",
        columns.map(([, heading]) => heading),
      ),
    ),
    h(
      "tbody",
      {},
      rows.map((cells) => row("td", cells)),
    ),
  );
}
