// Makes the fields of forms depend on each other.

/**
 * Shows the fields whose `data-case` is the value of the form's `data-switch`. Hidden fields are not sent.
 * @param {HTMLFormElement} form
 */
export function showCases(form) {
  const chosen = form.querySelector("select[data-switch]");
  for (const label of form.querySelectorAll("[data-case]")) {
    const isOther = !(chosen instanceof HTMLSelectElement) || label.getAttribute("data-case") !== chosen.value;
    label.toggleAttribute("hidden", isOther);
    label.querySelector("input")?.toggleAttribute("disabled", isOther);
  }
}

export function startFields() {
  [...document.forms].forEach(showCases);
  document.addEventListener("change", ({ target }) => {
    if (!(target instanceof HTMLSelectElement || target instanceof HTMLInputElement) || !target.form) return;
    showCases(target.form);
    if (target.hasAttribute("data-submits")) target.form.requestSubmit();
  });
  document.addEventListener("keydown", (event) => {
    const search = document.querySelector("main input[type=search]");
    const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
    if (event.key === "/" && !isTyping && search instanceof HTMLInputElement) {
      event.preventDefault();
      search.select();
    }
  });
}
