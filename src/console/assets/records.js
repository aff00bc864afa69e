
// The list of records asks for one step at a time and adds its rows, so a closed tab ends all work.
if (document.getElementById("records")) {
  const FOLLOW_MS = 1000;
  const WAIT_MS = 500;
  const FOLLOWED_ROWS_MAX = 500;
  const LINK_LENGTH_MAX = 4000;

  const byId = (id) => document.getElementById(id);
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
  const [rows, follow] = [byId("records"), byId("follow")];
  /** Aborts the steps towards older records, while they run. */
  let reading = null;

  /** Returns the page of a step, or shows why there is none. */
  const fetchStep = async (link, signal) => {
    const isLong = link.length > LINK_LENGTH_MAX;
    const options = isLong ? { method: "POST", body: new URL(link, location.href).searchParams } : {};
    try {
      const { response, page } = await fetchPage(isLong ? "records" : link, { ...options, ...(signal && { signal }) });
      // The login has ended, and the user should come back to the view and not to this step.
      if (response.redirected) location.reload();
      const error = page.getElementById("error");
      error?.classList.add("message", "fault");
      Idiomorph.morph(byId("problems"), error ? [error] : [...page.getElementById("problems").children], { morphStyle: "innerHTML" });
      showOffline(false);
      return error ? null : page;
    } catch {
      if (!signal?.aborted) showOffline(true);
      return null;
    }
  };

  const addRows = (page, place) => {
    rows[place](...page.getElementById("records").children);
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
      const page = await fetchStep(byId("older").getAttribute("href"), reading.signal);
      if (!page) break;
      addRows(page, "append");
      Idiomorph.morph(byId("record-end"), [...page.getElementById("record-end").children], { morphStyle: "innerHTML" });
    } while (byId("older")?.matches("[data-short]"));
    const hasFocus = document.activeElement === byId("stop");
    document.body.classList.remove("reading");
    if (hasFocus) byId("older").focus({ preventScroll: true });
    reading = null;
  };

  const isPaused = () => scrollY > 100 || rows.querySelector(".opened") || !getSelection().isCollapsed;

  const keepFollowing = async () => {
    byId("paused").hidden = !(follow.checked && isPaused());
    const page = follow.checked && !document.hidden && !isPaused() && (await fetchStep(rows.dataset.newer));
    if (page && follow.checked && !isPaused()) {
      rows.dataset.newer = page.getElementById("records").dataset.newer;
      const fresh = page.querySelectorAll(".record");
      // In a busy topic, the whole table would flash.
      if (fresh.length < 10) fresh.forEach((row) => row.classList.add("fresh"));
      addRows(page, "prepend");
      while (rows.children.length > FOLLOWED_ROWS_MAX) {
        rows.lastElementChild.remove();
        reading?.abort();
        byId("record-end").hidden = true;
        byId("trimmed").hidden = false;
      }
    }
    setTimeout(keepFollowing, FOLLOW_MS);
  };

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

  const showRemark = (cell, textContent) => cell.replaceChildren(Object.assign(document.createElement("p"), { className: "card muted", textContent }));

  const toggle = (row) => {
    if (row.nextElementSibling?.matches(".opened")) return row.nextElementSibling.remove();
    const opened = Object.assign(rows.insertRow(row.sectionRowIndex + 1), { className: "opened" });
    const cell = Object.assign(opened.insertCell(), { colSpan: row.cells.length });
    showRemark(cell, "Reading the record…");
    showRecord(cell, row.querySelector("a").href);
  };

  document.addEventListener("click", async (event) => {
    const { target } = event;
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    if (target.matches("#older, .formats a")) event.preventDefault();
    if (target.matches("#older")) readOlder();
    else if (target.matches("#stop")) reading?.abort();
    else if (target.matches(".formats a")) {
      const cell = target.closest("td");
      await showRecord(cell, target.href);
      cell.querySelector("[aria-current]")?.focus();
    } else if (target.closest(".record") && !target.closest("a") && getSelection().isCollapsed) toggle(target.closest(".record"));
  });

  // On an offset, Enter follows the link, the space bar opens the row, and the arrows go to the next.
  rows.addEventListener("keydown", (event) => {
    const distance = { " ": 0, ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (distance === undefined || !event.target.matches(".record a")) return;
    event.preventDefault();
    const links = [...rows.querySelectorAll(".record a")];
    if (distance) links[links.indexOf(event.target) + distance]?.focus();
    else toggle(event.target.closest(".record"));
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
