// Keeps the page current from the node's server-sent events, and turns to another node when this one is lost.

import { drawCharts } from "./chart.js";
import { morph, parse } from "./morph.js";

/** The node sends an event each second. After this silence the connection counts as failed. */
const SILENCE_MS = 3500;
const RETRY_MS = 300;
/** Failed connections in a row after which the node counts as lost. */
const FAILURES_MAX = 2;

/** @type {EventSource | null} */
let source = null;
let timer = 0;
let failures = 0;
/** The visitor has followed a link, and must not be sent elsewhere. */
let isLeaving = false;
/** The newest HTML of parts in which the visitor has selected text. @type {Map<HTMLElement, string>} */
const heldBack = new Map();

export function startLive() {
  // Browsers allow few connections to one host, so a hidden tab gives up its own.
  document.addEventListener("visibilitychange", refresh);
  addEventListener("beforeunload", () => (isLeaving = true));
  addEventListener("pagehide", disconnect);
  document.addEventListener("selectionchange", () => [...heldBack].forEach(([part, html]) => show(part, html)));
  refresh();
}

/** Opens a new stream, whose first events bring all parts up to date. */
export function refresh() {
  disconnect();
  if (document.hidden || !document.querySelector(".part")) return;
  source = new EventSource(`live/${document.body.dataset.page}${location.search}`);
  source.addEventListener("message", receive);
  source.addEventListener("error", () => void failed());
  watchSilence();
}

function disconnect() {
  source?.close();
  clearTimeout(timer);
}

function watchSilence() {
  clearTimeout(timer);
  timer = setTimeout(failed, SILENCE_MS);
}

/** @param {MessageEvent<string>} event */
function receive(event) {
  failures = 0;
  watchSilence();
  document.getElementById("lost")?.toggleAttribute("hidden", true);
  /** @type {{part?: string, html?: string}} */
  const { part, html } = JSON.parse(event.data);
  const target = document.getElementById(`part-${part}`);
  if (target && html !== undefined) show(target, html);
}

/**
 * @param {HTMLElement} part
 * @param {string} html
 */
function show(part, html) {
  const selection = getSelection();
  if (selection && !selection.isCollapsed && part.contains(selection.anchorNode)) {
    heldBack.set(part, html);
    return;
  }
  heldBack.delete(part);
  morph(part, parse(html));
  drawCharts(part);
}

async function failed() {
  const wasRefused = source?.readyState === EventSource.CLOSED;
  disconnect();
  failures += 1;
  if (wasRefused) {
    // An event source does not tell why. If the token has ended, the page itself asks for a new one.
    const response = await fetch(location.href, { method: "HEAD" }).catch(() => null);
    if (response?.status === 401) return location.reload();
  }
  if (failures >= FAILURES_MAX) lose();
  timer = setTimeout(refresh, Math.min(RETRY_MS * failures, SILENCE_MS));
}

/** Returns the address of this page on each other live node, and whether the browser is likely to reach them. */
function otherNodes() {
  const { others = "[]", own, follows } = document.getElementById("status")?.dataset ?? {};
  const addresses = /** @type {string[]} */ (JSON.parse(others)).flatMap((host) => {
    // Only the host and the port of an advertised address count.
    const isPlain = /^[\w.:[\]-]+$/.test(host);
    return isPlain ? [`${location.protocol}//${host}/console/${document.body.dataset.page}${location.search}`] : [];
  });
  const isDirect = own === location.host.replace(/^localhost:/, "127.0.0.1:") || own === location.host;
  return { addresses, areReachable: isDirect && follows === "yes" };
}

/** Opens this page on another node. Returns false if there is none to go to. */
export function leave() {
  const { addresses, areReachable } = otherNodes();
  if (!areReachable || !addresses[0]) return false;
  disconnect();
  location.replace(addresses[0]);
  return true;
}

function lose() {
  // The visitor's input would be lost with the page.
  if (!isLeaving && !document.querySelector("dialog[open]") && leave()) return;
  const links = otherNodes().addresses.slice(0, 5).map((address) => {
    const link = document.createElement("a");
    link.href = address;
    link.textContent = link.host;
    return link;
  });
  const notice = document.getElementById("lost");
  notice?.querySelector("span")?.replaceChildren(...(links.length ? ["Other nodes: ", ...links] : []));
  notice?.toggleAttribute("hidden", false);
}
