
// The list of records asks for one step at a time and adds its rows, so a closed tab ends all work.
if (document.getElementById("records")) {
  const FOLLOW_MS = 1000;
  const WAIT_MS = 500;
  const FOLLOWED_ROWS_MAX = 500;
  const LINK_LENGTH_MAX = 4000;

  /** @param {string} id */
  const byId = (id, page = document) => /** @type {HTMLElement} */ (page.getElementById(id));
  /** @param {number} ms */
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
  const rows = /** @type {HTMLTableSectionElement} */ (byId("records"));
  const follow = /** @type {HTMLInputElement} */ (byId("follow"));
  /**
   * Aborts the steps towards older records, while they run.
   * @type {AbortController | null}
   */
  let reading = null;

  /**
   * Returns the page of a step, or shows why there is none.
   * @param {string} link
   * @param {AbortSignal} [signal]
   */
  const fetchStep = async (link, signal) => {
    const isLong = link.length > LINK_LENGTH_MAX;
    const options = isLong ? { method: "POST", body: new URL(link, location.href).searchParams } : {};
    try {
      const { response, page } = await fetchPage(isLong ? "records" : link, { ...options, ...(signal && { signal }) });
      // The login has ended, and the user should come back to the view and not to this step.
      if (response.redirected) location.reload();
      const error = page.getElementById("error");
      error?.classList.add("message", "fault");
      // What an earlier step towards older records has left out is still missing from the list.
      const earlier = signal ? [...byId("problems").querySelectorAll(".warning")].map((it) => it.cloneNode(true)) : [];
      const problems = [...(error ? [error] : byId("problems", page).children), ...earlier];
      const distinct = [...new Map(problems.map((it) => [it.textContent, it])).values()];
      Idiomorph.morph(byId("problems"), distinct.slice(0, 6), { morphStyle: "innerHTML" });
      showOffline(false);
      return error ? null : page;
    } catch {
      if (!signal?.aborted) showOffline(true);
      return null;
    }
  };

  /**
   * @param {Document} page
   * @param {"append" | "prepend"} place
   */
  const addRows = (page, place) => {
    rows[place](...byId("records", page).children);
    byId("record-table").hidden = !rows.children.length;
  };

  const readOlder = async () => {
    if (reading) return;
    reading = new AbortController();
    const hadFocus = document.activeElement === byId("older");
    document.body.classList.add("reading");
    if (hadFocus) byId("stop").focus({ preventScroll: true });
    do {
      if (byId("older").matches("[data-waiting]")) await pause(WAIT_MS);
      const page = await fetchStep(/** @type {string} */ (byId("older").getAttribute("href")), reading.signal);
      if (!page) break;
      addRows(page, "append");
      Idiomorph.morph(byId("record-end"), [...byId("record-end", page).children], { morphStyle: "innerHTML" });
    } while (byId("older")?.matches("[data-short]"));
    const hasFocus = document.activeElement === byId("stop");
    document.body.classList.remove("reading");
    if (hasFocus) byId("older").focus({ preventScroll: true });
    reading = null;
  };

  const isPaused = () => scrollY > 100 || rows.querySelector(".opened") || hasSelection();

  const keepFollowing = async () => {
    byId("paused").hidden = !(follow.checked && isPaused());
    const page = follow.checked && !document.hidden && !isPaused() && (await fetchStep(/** @type {string} */ (rows.dataset.newer)));
    if (page && follow.checked && !isPaused()) {
      rows.dataset.newer = byId("records", page).dataset.newer;
      const fresh = page.querySelectorAll(".record");
      // In a busy topic, the whole table would flash.
      if (fresh.length < 10) fresh.forEach((row) => row.classList.add("fresh"));
      addRows(page, "prepend");
      while (rows.children.length > FOLLOWED_ROWS_MAX) {
        /** @type {Element} */ (rows.lastElementChild).remove();
        reading?.abort();
        byId("record-end").hidden = true;
        byId("trimmed").hidden = false;
      }
    }
    setTimeout(keepFollowing, FOLLOW_MS);
  };

  /**
   * @param {HTMLElement} cell
   * @param {string} link
   */
  const showRecord = async (cell, link) => {
    try {
      const { page } = await fetchPage(link);
      const view = page.querySelector(".record-view, #error");
      if (!view) return location.assign(link);
      if (view.id) Object.assign(view, { id: "", className: "card" });
      cell.replaceChildren(view);
    } catch {
      showRemark(cell, "The broker did not answer. Check that it runs, and open the record again.");
    }
  };

  /**
   * @param {HTMLElement} cell
   * @param {string} textContent
   */
  const showRemark = (cell, textContent) => cell.replaceChildren(Object.assign(document.createElement("p"), { className: "card muted", textContent }));

  /** @param {HTMLTableRowElement} row */
  const toggle = (row) => {
    if (row.nextElementSibling?.matches(".opened")) return row.nextElementSibling.remove();
    const opened = Object.assign(rows.insertRow(row.sectionRowIndex + 1), { className: "opened" });
    const cell = Object.assign(opened.insertCell(), { colSpan: row.cells.length });
    showRemark(cell, "Reading the record…");
    showRecord(cell, /** @type {HTMLAnchorElement} */ (row.querySelector("a")).href);
  };

  document.addEventListener("click", async (event) => {
    const target = /** @type {Element} */ (event.target);
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    if (target.matches("#older, .formats a")) event.preventDefault();
    if (target.matches("#older")) readOlder();
    else if (target.matches("#stop")) reading?.abort();
    else if (target.matches(".formats a")) {
      const cell = /** @type {HTMLElement} */ (target.closest("td"));
      await showRecord(cell, /** @type {HTMLAnchorElement} */ (target).href);
      /** @type {HTMLElement | null} */ (cell.querySelector("[aria-current]"))?.focus();
    } else if (target.closest(".record") && !target.closest("a") && !hasSelection()) {
      toggle(/** @type {HTMLTableRowElement} */ (target.closest(".record")));
    }
  });

  // On an offset, Enter follows the link, the space bar opens the row, and the arrows go to the next.
  rows.addEventListener("keydown", (event) => {
    const target = /** @type {HTMLElement} */ (event.target);
    const distance = { " ": 0, ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (distance === undefined || !target.matches(".record a")) return;
    event.preventDefault();
    const links = /** @type {HTMLElement[]} */ ([...rows.querySelectorAll(".record a")]);
    if (distance) links[links.indexOf(target) + distance]?.focus();
    else toggle(/** @type {HTMLTableRowElement} */ (target.closest(".record")));
  });

  byId("record-search").addEventListener("formdata", ({ formData }) => [...formData].forEach(([name, value]) => value || formData.delete(name)));

  follow?.addEventListener("change", () => {
    const url = new URL(location.href);
    if (follow.checked) url.searchParams.set("follow", "on");
    else url.searchParams.delete("follow");
    history.replaceState(null, "", url);
  });

  if (follow) setTimeout(keepFollowing, FOLLOW_MS);
  if (byId("older")?.matches("[data-short]")) readOlder();
}
