// Opens dialogs, sends forms and buttons to the node, and shows its responses.

import { showCases } from "./fields.js";
import { leave, refresh } from "./live.js";
import { parse } from "./morph.js";

const TOAST_MS = 6000;
const TOASTS_MAX = 3;
const PREVIEW_DELAY_MS = 300;

/** @typedef {{ok: boolean, content: DocumentFragment}} Outcome */

/** Counts previews, so that a late response does not replace a newer one. */
let previews = 0;

export function startActions() {
  document.addEventListener("click", ({ target }) => {
    const button = target instanceof Element ? target.closest("button") : null;
    if (button?.hasAttribute("data-close")) button.closest("dialog")?.close();
    else if (button?.dataset.open) openDialog(button.dataset.open, valuesOf(button), valuesOf(button, "escaped"));
    else if (button?.dataset.action) void press(button, button.dataset.action);
  });
  document.addEventListener("submit", (event) => {
    const action = event.target instanceof HTMLFormElement && event.target.getAttribute("data-action");
    if (!action) return;
    event.preventDefault();
    void submit(/** @type {HTMLFormElement} */ (event.target), action);
  });
  document.addEventListener("input", ({ target }) => {
    if (isField(target) && target.form && target.name !== "confirm") void preview(target.form, PREVIEW_DELAY_MS);
  });
}

/** @param {unknown} element */
function isField(element) {
  return element instanceof HTMLInputElement || element instanceof HTMLSelectElement || element instanceof HTMLTextAreaElement;
}

/**
 * @param {HTMLElement} button
 * @returns {Map<string, string>}
 */
function valuesOf(button, attribute = "values") {
  const values = Object.entries(JSON.parse(button.dataset[attribute] ?? "{}"));
  return new Map(values.map(([name, value]) => [name, String(value)]));
}

/**
 * @param {string} id
 * @param {Map<string, string>} values
 * @param {Map<string, string>} escaped the values with control characters, as people should see them
 */
function openDialog(id, values, escaped) {
  const dialog = document.getElementById(id);
  const form = dialog?.querySelector("form");
  if (!(dialog instanceof HTMLDialogElement) || !form) return;
  form.reset();
  for (const [name, value] of values) {
    const field = form.elements.namedItem(name);
    if (field instanceof HTMLInputElement && field.type === "checkbox") field.checked = value !== "";
    else if (isField(field)) field.value = value;
  }
  for (const shown of form.querySelectorAll("[data-shows]")) {
    const name = shown.getAttribute("data-shows") ?? "";
    shown.textContent = escaped.get(name) ?? values.get(name) ?? "";
  }
  form.querySelectorAll(".outcome, .preview").forEach((old) => old.replaceChildren());
  showCases(form);
  dialog.showModal();
  void preview(form, 0);
}

/**
 * Shows what the form would do, if it has a place for that.
 * @param {HTMLFormElement} form
 * @param {number} delayMs
 */
async function preview(form, delayMs) {
  const place = form.querySelector("[data-preview]");
  if (!place) return;
  const turn = ++previews;
  place.setAttribute("aria-busy", "true");
  await new Promise((resolve) => setTimeout(resolve, delayMs));
  if (turn !== previews) return;
  const isFilled = [...form.elements].filter(isField).every((field) => field.name === "confirm" || !field.validity.valueMissing);
  const content = isFilled ? (await send(place.getAttribute("data-preview") ?? "", fieldsOf(form))).content : "";
  if (turn !== previews) return;
  place.replaceChildren(content);
  place.removeAttribute("aria-busy");
}

/**
 * @param {HTMLFormElement} form
 * @param {string} action
 */
async function submit(form, action) {
  // Enter in a field must not carry out a plan that the visitor has not seen.
  if (form.querySelector("[data-preview][aria-busy]")) return;
  const outcome = await whileBusy(form, () => send(action, fieldsOf(form)));
  if (!outcome) return;
  if (!outcome.ok || outcome.content.querySelector("[data-stay]")) {
    form.querySelector(".outcome")?.replaceChildren(outcome.content);
    // The refusal may come from a change in the cluster.
    if (!outcome.ok) void preview(form, 0);
    return;
  }
  form.closest("dialog")?.close();
  form.reset();
  finish(outcome, form.getAttribute("data-next"));
}

/**
 * @param {HTMLButtonElement} button
 * @param {string} action
 */
async function press(button, action) {
  // A live update may give the button another meaning while the node works.
  const [stopsThisNode, next] = [button.classList.contains("leaves"), button.getAttribute("data-next")];
  const outcome = await whileBusy(button, () => send(action, new URLSearchParams([...valuesOf(button)])));
  if (outcome && !(outcome.ok && stopsThisNode && leave())) finish(outcome, outcome.ok ? next : null);
}

/**
 * @param {Outcome} outcome
 * @param {string | null} next the page to go to, or "#" to load this one again
 */
function finish(outcome, next) {
  if (next === "#") return location.reload();
  if (next) return location.assign(next);
  const toast = document.createElement("div");
  toast.append(outcome.content);
  const toasts = document.getElementById("toasts");
  toasts?.append(toast);
  if (toasts && toasts.childElementCount > TOASTS_MAX) toasts.firstElementChild?.remove();
  setTimeout(() => toast.remove(), outcome.ok ? TOAST_MS : 2 * TOAST_MS);
  refresh();
}

/**
 * Runs the work, unless the element's last work still runs.
 * @param {Element} element
 * @param {() => Promise<Outcome>} work
 */
async function whileBusy(element, work) {
  if (element.hasAttribute("aria-busy")) return null;
  element.setAttribute("aria-busy", "true");
  const outcome = await work();
  element.removeAttribute("aria-busy");
  return outcome;
}

/** @param {HTMLFormElement} form */
function fieldsOf(form) {
  return new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
}

/**
 * @param {string} action
 * @param {URLSearchParams} body
 * @returns {Promise<Outcome>}
 */
async function send(action, body) {
  let text = "The node did not respond. The change may have been made; check before you try again.";
  try {
    const response = await fetch(`actions/${action}`, { method: "POST", body, headers: { "highwater-console": "1" } });
    text = await response.text();
    if (response.headers.get("content-type")?.startsWith("text/html")) return { ok: response.ok, content: parse(text) };
  } catch {
    // The text above says it.
  }
  const content = parse('<p class="failure" role="alert"></p>');
  content.firstElementChild?.append(text);
  return { ok: false, content };
}
