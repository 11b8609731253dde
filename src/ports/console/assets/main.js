// Starts the console in the browser. The node renders all HTML; these modules keep it current and send its forms.

import { startActions } from "./actions.js";
import { drawCharts } from "./chart.js";
import { startFields } from "./fields.js";
import { startLive } from "./live.js";

const THEME_KEY = "highwater-theme";

function startTheme() {
  const root = document.documentElement;
  root.dataset.theme = localStorage.getItem(THEME_KEY) ?? "";
  document.getElementById("theme")?.addEventListener("click", () => {
    const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
    root.dataset.theme = isDark ? "light" : "dark";
    localStorage.setItem(THEME_KEY, root.dataset.theme);
  });
}

/** Pointing at a replica on the map marks the other replicas of its partition. A click opens the topic. */
function startMap() {
  const cellOf = (/** @type {Event} */ event) =>
    event.target instanceof HTMLElement && event.target.matches(".cells i") ? event.target : null;
  document.addEventListener("pointerover", (event) => {
    const partition = cellOf(event)?.title;
    for (const cell of document.querySelectorAll(".cells i")) {
      cell.toggleAttribute("data-marked", cell.getAttribute("title") === partition);
    }
  });
  document.addEventListener("click", (event) => {
    const topic = cellOf(event)?.title.replace(/-\d+$/, "");
    if (topic) location.assign(`topic?${new URLSearchParams({ topic })}`);
  });
}

startFields();
startActions();
startMap();
drawCharts(document);
addEventListener("resize", () => drawCharts(document));
document.querySelector("aside nav [aria-current]")?.parentElement?.scrollTo({
  left: /** @type {HTMLElement} */ (document.querySelector("aside nav [aria-current]")).offsetLeft - 80,
});
startLive();
startTheme();
