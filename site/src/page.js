// Runs in the browser, on every page.
import mermaidUrl from "@mermaid-js/tiny/dist/mermaid.tiny.js?url";

const SENTENCE_LENGTH_MIN = 45;

/** Opens the tab that contains the target of a link or of a search result. */
function revealTarget() {
  const target = document.getElementById(location.hash.slice(1));
  const panel = target?.closest('[role="tabpanel"]');
  if (!panel) return;
  document.getElementById(panel.getAttribute("aria-labelledby")).click();
  target.scrollIntoView();
}

/** Mermaid is large, so only a page with a diagram loads it. */
function drawDiagrams() {
  if (document.querySelector(".mermaid") === null) return;
  const script = document.createElement("script");
  script.src = mermaidUrl;
  script.addEventListener("load", () => {
    window.mermaid.initialize({
      startOnLoad: false,
      theme: "neutral",
      flowchart: { wrappingWidth: 260 },
    });
    window.mermaid.run();
  });
  document.head.append(script);
}

/** Shows the cells of each row below each other if a table of sentences is too wide. A table of figures scrolls. */
function stackWideTables() {
  const wide = [...document.querySelectorAll("main table")].filter(
    (table) =>
      table.scrollWidth > table.clientWidth &&
      [...table.querySelectorAll("td + td")].some(
        (cell) => cell.textContent.length > SENTENCE_LENGTH_MIN,
      ),
  );
  for (const table of wide) {
    table.classList.add("stacked");
    for (const cell of table.querySelectorAll("td")) {
      const label = table.rows[0].cells[cell.cellIndex].textContent;
      if (label !== "") cell.dataset.label = label;
    }
  }
}

stackWideTables();
customElements.whenDefined("starlight-tabs").then(revealTarget);
window.addEventListener("hashchange", revealTarget);
drawDiagrams();
