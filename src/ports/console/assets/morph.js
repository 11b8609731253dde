// Changes a part of the page into new HTML in place, so that focus, scroll positions and open records stay.

/**
 * Parses HTML that the node rendered.
 * @param {string} html
 * @returns {DocumentFragment}
 */
export function parse(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  return template.content;
}

/**
 * Gives `target` the children of `wanted`. Children with an id are matched by it, and the others by their place.
 * @param {Element} target
 * @param {Element | DocumentFragment} wanted
 */
export function morph(target, wanted) {
  const byId = new Map([...target.children].filter((child) => child.id).map((child) => [child.id, child]));
  const keptIds = new Set([...wanted.children].map((child) => child.id));
  for (const [id, child] of byId) {
    if (!keptIds.has(id)) child.remove();
  }
  let place = target.firstChild;
  for (const node of [...wanted.childNodes]) {
    const isAlike = place && !idOf(place) && place.nodeName === node.nodeName;
    const old = idOf(node) ? byId.get(idOf(node)) : isAlike ? place : null;
    byId.delete(idOf(node));
    if (old && old === place) place = old.nextSibling;
    else target.insertBefore(old ?? node, place);
    if (old) update(old, node);
  }
  while (place) {
    const next = place.nextSibling;
    place.remove();
    place = next;
  }
}

/** @param {Node} node */
function idOf(node) {
  return node instanceof Element ? node.id : "";
}

/**
 * @param {Node} old
 * @param {Node} wanted
 */
function update(old, wanted) {
  if (!(old instanceof Element && wanted instanceof Element)) {
    if (old.nodeValue !== wanted.nodeValue) old.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of old.getAttributeNames()) {
    const isVisitors = ["open", "data-marked", "aria-busy"].includes(name);
    if (!isVisitors && !wanted.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  // The browser draws the children of a chart.
  if (!old.hasAttribute("data-chart")) morph(old, wanted);
}
