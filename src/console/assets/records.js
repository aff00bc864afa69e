
const WAIT_MS = 500;
const BUSY_RETRIES_MAX = 20;
const LOCAL_TIME_KEY = "ottla-local-time";
let showsLocalTime = false;
try {
  showsLocalTime = localStorage.getItem(LOCAL_TIME_KEY) === "true";
} catch {
  // A browser that blocks storage begins with UTC.
}

/**
 * A local time has its offset, so that it means the same when it is pasted into a field.
 * @param {string} utcText
 */
function localTimeText(utcText) {
  const time = new Date(utcText.replace(" ", "T"));
  if (Number.isNaN(time.getTime())) return utcText.slice(0, -1);
  const offsetMs = -Math.round(time.getTimezoneOffset()) * 60000;
  const clock = new Date(time.getTime() + offsetMs).toISOString().slice(0, -1).replace("T", " ");
  return clock + (offsetMs < 0 ? "-" : "+") + new Date(Math.abs(offsetMs)).toISOString().slice(11, 16);
}

/** @param {ParentNode} root */
function showTimes(root) {
  root.querySelectorAll(".zone").forEach((zone) => (zone.textContent = showsLocalTime ? "local" : "UTC"));
  const times = /** @type {NodeListOf<HTMLTimeElement>} */ (root.querySelectorAll(":is(.record, .record-view) time"));
  times.forEach((time) => (time.textContent = showsLocalTime ? localTimeText(time.dateTime) : time.dateTime.slice(0, -1)));
}

/** @param {number} ms */
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Repeats a request while the port is too busy to take it.
 * @template {{response: Response}} T
 * @param {() => Promise<T>} request
 */
async function outlastBusyPort(request) {
  for (let retries = 0; ; retries++) {
    const answer = await request();
    if (!answer.response.headers.has("Retry-After") || retries === BUSY_RETRIES_MAX) return answer;
    await pause(WAIT_MS);
  }
}

/**
 * Returns a download, or throws the message of the page that came instead.
 * @param {string} url
 * @param {RequestInit} [options]
 */
async function fetchFile(url, options) {
  const { response } = await outlastBusyPort(async () => ({ response: await fetch(url, options) }));
  if (response.headers.has("Content-Disposition")) return response.arrayBuffer();
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  throw new Error(page.getElementById("error")?.textContent ?? "Load the page again.");
}

/** @param {string} text */
async function copyText(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Without TLS, browsers have that interface only on loopback.
  /** @param {ClipboardEvent} event */
  const supply = (event) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", supply);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", supply);
  if (!isCopied) throw new Error("The browser has refused it.");
}

// A page cuts a value, lays it out and spells out its hidden characters, so the copy comes from the broker.
document.addEventListener("click", async (event) => {
  const button = /** @type {HTMLElement} */ (event.target);
  if (!button.dataset?.copy) return;
  try {
    await copyText(new TextDecoder("utf-8", { ignoreBOM: true }).decode(await fetchFile(button.dataset.copy)));
    button.textContent = "Copied";
  } catch (error) {
    button.textContent = "Not copied";
    button.title = /** @type {Error} */ (error).message;
  }
  button.addEventListener("blur", () => (button.textContent = "Copy"), { once: true });
});

showTimes(document);

// The list of records asks for one step at a time and adds its rows, so a closed tab ends all work.
if (document.getElementById("records")) {
  const FOLLOW_MS = 1000;
  const SAVING_MS = 60000;
  const FOLLOWED_ROWS_MAX = 500;
  const LINK_LENGTH_MAX = 4000;

  /** @param {string} id */
  const byId = (id, page = document) => /** @type {HTMLElement} */ (page.getElementById(id));
  const nextStep = () => /** @type {HTMLElement} */ (document.querySelector(".next-step"));
  const localTime = /** @type {HTMLInputElement} */ (byId("local-time"));
  const rows = /** @type {HTMLTableSectionElement} */ (byId("records"));
  const follow = /** @type {HTMLInputElement} */ (byId("follow"));
  /**
   * Aborts the steps that add rows below, while they run.
   * @type {AbortController | null}
   */
  let reading = null;

  /**
   * The offsets of many partitions do not fit a URL.
   * @param {string} link
   * @returns {{url: string, options: RequestInit}}
   */
  const stepRequest = (link) => {
    if (link.length <= LINK_LENGTH_MAX) return { url: link, options: {} };
    const { pathname, searchParams } = new URL(link, location.href);
    return { url: pathname, options: { method: "POST", body: searchParams } };
  };

  /**
   * Returns the page of a step, or shows why there is none.
   * @param {string} link
   * @param {AbortSignal} [signal]
   */
  const fetchStep = async (link, signal) => {
    const { url, options } = stepRequest(link);
    try {
      const { response, page } = await outlastBusyPort(() => fetchPage(url, { ...options, ...(signal && { signal }) }));
      // The login has ended, and the user should come back to the view and not to this step.
      if (response.redirected) location.reload();
      const error = page.getElementById("error");
      error?.classList.add("message", "fault");
      // What an earlier step has left out or put out of order stays so.
      const earlier = signal ? [...byId("problems").querySelectorAll(".warning, .note")].map((it) => it.cloneNode(true)) : [];
      const problems = [...(error ? [error] : byId("problems", page).children), ...earlier];
      const distinct = [...new Map(problems.map((it) => [it.textContent, it])).values()];
      Idiomorph.morph(byId("problems"), distinct.slice(0, 7), { morphStyle: "innerHTML" });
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
    showTimes(page);
    rows[place](...byId("records", page).children);
    byId("record-table").hidden = !rows.children.length;
  };

  const readOn = async () => {
    if (reading) return;
    reading = new AbortController();
    const hadFocus = document.activeElement === nextStep();
    document.body.classList.add("reading");
    if (hadFocus) byId("stop").focus({ preventScroll: true });
    do {
      if (nextStep().matches("[data-waiting]")) await pause(WAIT_MS);
      const page = await fetchStep(/** @type {string} */ (nextStep().getAttribute("href")), reading.signal);
      if (!page) break;
      addRows(page, "append");
      Idiomorph.morph(byId("record-end"), [...byId("record-end", page).children], { morphStyle: "innerHTML" });
    } while (nextStep()?.matches("[data-short]"));
    const hasFocus = document.activeElement === byId("stop");
    document.body.classList.remove("reading");
    if (hasFocus) nextStep()?.focus({ preventScroll: true });
    reading = null;
  };

  /**
   * Joins the steps of an export. Each begins with a line of JSON that leads to the next.
   * @param {string} firstLink
   * @param {AbortSignal} signal
   */
  const readExport = async (firstLink, signal) => {
    let file = new Blob();
    /** @type {Set<string>} */
    const problems = new Set();
    for (let link = firstLink; link; ) {
      const { url, options } = stepRequest(link);
      const bytes = new Uint8Array(await fetchFile(url, { ...options, signal }));
      const linesStart = bytes.indexOf("\n".charCodeAt(0)) + 1;
      /** @type {{next: string | null, problems: string[], is_waiting: boolean}} */
      const progress = JSON.parse(new TextDecoder().decode(bytes.subarray(0, linesStart)));
      file = new Blob([file, bytes.subarray(linesStart)]);
      progress.problems.forEach((problem) => problems.add(problem));
      const activity = progress.is_waiting ? "Waiting for your quota, other pages or the bucket" : "Exporting";
      byId("export-status").textContent = `${activity}, with ${(file.size / 2 ** 20).toFixed(1)} MiB so far.`;
      if (progress.is_waiting) await pause(WAIT_MS);
      link = progress.next ?? "";
    }
    return { file, problems: [...problems] };
  };

  /** @param {string} link */
  const saveExport = async (link) => {
    const exporting = new AbortController();
    const status = Object.assign(byId("export-status"), { className: "muted", textContent: "Exporting." });
    Object.assign(byId("stop-export"), { hidden: false, onclick: () => exporting.abort() });
    try {
      const { file, problems } = await readExport(`${link}&step=first`, exporting.signal);
      const fields = new URL(link).searchParams;
      const download = `${fields.get("topic")}${problems.length ? "-incomplete" : ""}.${fields.get("as")}`;
      const href = URL.createObjectURL(file);
      Object.assign(document.createElement("a"), { href, download }).click();
      setTimeout(() => URL.revokeObjectURL(href), SAVING_MS);
      status.textContent = [`Exported ${download}.`, ...problems.slice(0, 5)].join(" ");
      if (problems.length) status.className = "message warning";
    } catch (error) {
      status.textContent = `Nothing was exported. ${exporting.signal.aborted ? "" : /** @type {Error} */ (error).message}`;
      if (!exporting.signal.aborted) status.className = "message fault";
    }
    byId("stop-export").hidden = true;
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
      showTimes(view);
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
    if (target.matches(".next-step, .export, .formats a")) event.preventDefault();
    if (target.matches(".next-step")) readOn();
    else if (target.matches(".export")) saveExport(/** @type {HTMLAnchorElement} */ (target).href);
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

  localTime.checked = showsLocalTime;
  localTime.addEventListener("change", () => {
    showsLocalTime = localTime.checked;
    showTimes(document);
    localStorage.setItem(LOCAL_TIME_KEY, String(showsLocalTime));
  });

  if (follow) setTimeout(keepFollowing, FOLLOW_MS);
  if (nextStep()?.matches("[data-short]")) readOn();
}
