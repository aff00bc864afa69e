// Keeps live pages current, and sends forms without losing what was typed. It reads no numbers and
// builds no HTML: whatever it shows was rendered by the broker.

const REFRESH_MS = 2000;
const TYPING_PAUSE_MS = 200;

/** Rises with each filter and change, so that a slower, older answer is dropped. */
let generation = 0;

/**
 * @param {string} url
 * @param {RequestInit} [options]
 */
async function fetchPage(url, options) {
  const response = await fetch(url, { signal: AbortSignal.timeout(60000), ...options });
  return { response, page: new DOMParser().parseFromString(await response.text(), "text/html") };
}

/**
 * Shows the content of `page`. Fields, open details and a form's error stay as they are.
 * @param {Document} page
 */
function showPage(page) {
  /** @type {(name: string, node: Element) => boolean} */
  const isUsersOwn = (name, node) =>
    (name === "open" && node.matches("details")) ||
    (["value", "checked", "selected"].includes(name) && node.matches("input:not([type=hidden]), textarea, option"));
  Idiomorph.morph(document.getElementById("content"), page.getElementById("content"), {
    callbacks: {
      beforeAttributeUpdated: (name, node) => !isUsersOwn(name, node),
      beforeNodeMorphed: (node) => !node.matches?.("textarea"),
      beforeNodeRemoved: (node) => !node.matches?.(".form-error"),
    },
  });
  document.title = page.title;
}

/** @param {boolean} isOffline */
function showOffline(isOffline) {
  /** @type {HTMLElement} */ (document.getElementById("offline")).hidden = !isOffline;
}

async function reload() {
  const started = generation;
  try {
    const { response, page } = await fetchPage(location.href);
    const isBusy = response.headers.has("Retry-After");
    const wasUnavailable = document.querySelector("[data-live] #error");
    if (response.redirected) location.assign(response.url);
    // The page of a busy console has no navigation.
    else if (wasUnavailable && response.ok) location.reload();
    else if (started === generation && !isBusy) showPage(page);
    showOffline(isBusy && !wasUnavailable);
    // A page that does not refresh itself would keep the rows of its last filter.
    if (isBusy && started === generation && !document.querySelector("[data-live]")) setTimeout(reload, REFRESH_MS);
  } catch {
    showOffline(true);
  }
}

const hasSelection = () => !/** @type {Selection} */ (getSelection()).isCollapsed;

async function keepCurrent() {
  const isInUse = hasSelection() || document.querySelector("form[aria-busy]");
  const refresh = /** @type {HTMLInputElement | null} */ (document.getElementById("refresh"));
  if (refresh?.checked && !document.hidden && !isInUse) {
    const wasLive = document.querySelector("[data-live]");
    if (wasLive) await reload();
    // A page that was not available has come back, and may have a script of its own to start.
    if (wasLive && !document.querySelector("[data-live]")) location.reload();
  }
  setTimeout(keepCurrent, REFRESH_MS);
}

/**
 * @param {HTMLFormElement} form
 * @param {string} text
 */
function showFormError(form, text) {
  const message = Object.assign(document.createElement("output"), { className: "message fault form-error", role: "alert", textContent: text });
  form.append(message);
  message.scrollIntoView({ block: "nearest" });
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} submitter
 */
async function post(form, submitter) {
  if (form.ariaBusy || (form.dataset.confirm && !confirm(form.dataset.confirm))) return;
  generation++;
  form.ariaBusy = "true";
  form.querySelector(".form-error")?.remove();
  try {
    const body = new URLSearchParams(/** @type {string[][]} */ ([...new FormData(form, submitter)]));
    const url = submitter?.getAttribute("formaction") ?? /** @type {string} */ (form.getAttribute("action"));
    const { response, page } = await fetchPage(url, { method: "POST", body, headers: { "Ottla-Script": "1" } });
    const [next, error] = [response.headers.get("Location"), page.getElementById("error")];
    if (next) return location.assign(next);
    if (error) showFormError(form, error.textContent);
    else showPage(page);
    form.querySelector(".verdict")?.scrollIntoView({ block: "nearest" });
  } catch {
    showFormError(form, "The broker did not answer. Look whether the change was made before you try again.");
  }
  form.ariaBusy = null;
}

document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.getAttribute("method") !== "post" || event.defaultPrevented) return;
  event.preventDefault();
  post(form, event.submitter);
});

document.addEventListener("input", (event) => {
  const { form } = /** @type {HTMLInputElement} */ (event.target);
  // A verdict is about the text that was tested.
  form?.querySelector(".verdict")?.replaceChildren();
  if (!form?.matches("[data-filter]")) return;
  const started = ++generation;
  setTimeout(() => {
    if (started !== generation) return;
    generation++;
    const fields = /** @type {string[][]} */ ([...new FormData(form)]);
    history.replaceState(null, "", `?${new URLSearchParams(fields.filter(([, value]) => value))}`);
    reload();
  }, TYPING_PAUSE_MS);
});

document.addEventListener("keydown", (event) => {
  const box = /** @type {HTMLInputElement | null} */ (document.querySelector("input[type=search]"));
  if (event.key !== "/" || !box || /** @type {Element} */ (event.target).matches("input, textarea, select")) return;
  event.preventDefault();
  box.select();
  box.focus();
});

// The back button may bring a page back as it was left.
addEventListener("pageshow", () => document.querySelectorAll("form[aria-busy]").forEach((form) => (form.ariaBusy = null)));

{
  const url = new URL(location.href);
  if (url.searchParams.has("notice")) {
    url.searchParams.delete("notice");
    history.replaceState(null, "", url);
  }
  setTimeout(keepCurrent, REFRESH_MS);
}
