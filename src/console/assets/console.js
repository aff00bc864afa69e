// Keeps live pages current, and sends forms without losing what was typed. It reads no numbers and
// builds no HTML: whatever it shows was rendered by the broker.

const REFRESH_MS = 2000;
const TYPING_PAUSE_MS = 200;

/** Rises with each filter and change, so that a slower, older answer is dropped. */
let generation = 0;

async function fetchPage(url, options) {
  const response = await fetch(url, { signal: AbortSignal.timeout(60000), ...options });
  return { response, page: new DOMParser().parseFromString(await response.text(), "text/html") };
}

/** Shows the content of `page`. Fields, open details and a form's error stay as they are. */
function showPage(page) {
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

function showOffline(isOffline) {
  document.getElementById("offline").hidden = !isOffline;
}

async function reload() {
  const started = generation;
  try {
    const { response, page } = await fetchPage(location.href);
    if (response.redirected) location.assign(response.url);
    else if (started === generation) showPage(page);
    showOffline(false);
  } catch {
    showOffline(true);
  }
}

async function keepCurrent() {
  const isInUse = !getSelection().isCollapsed || document.querySelector("form[aria-busy]");
  if (document.getElementById("refresh")?.checked && !document.hidden && !isInUse) {
    const wasLive = document.querySelector("[data-live]");
    if (wasLive) await reload();
    // A page that was not available has come back, and may have a script of its own to start.
    if (wasLive && !document.querySelector("[data-live]")) location.reload();
  }
  setTimeout(keepCurrent, REFRESH_MS);
}

function showFormError(form, text) {
  const message = Object.assign(document.createElement("output"), { className: "message fault form-error", role: "alert", textContent: text });
  form.append(message);
  message.scrollIntoView({ block: "nearest" });
}

async function post(form, submitter) {
  if (form.ariaBusy || (form.dataset.confirm && !confirm(form.dataset.confirm))) return;
  generation++;
  form.ariaBusy = "true";
  form.querySelector(".form-error")?.remove();
  try {
    const body = new URLSearchParams(new FormData(form, submitter));
    const url = submitter?.getAttribute("formaction") ?? form.getAttribute("action");
    const { response, page } = await fetchPage(url, { method: "POST", body, headers: { "Ottla-Script": "1" } });
    const [next, error] = [response.headers.get("Location"), page.getElementById("error")];
    if (next) return location.assign(next);
    if (error) showFormError(form, error.textContent);
    else showPage(page);
  } catch {
    showFormError(form, "The broker did not answer. Look whether the change was made before you try again.");
  }
  form.ariaBusy = null;
}

document.addEventListener("submit", (event) => {
  if (event.target.getAttribute("method") !== "post" || event.defaultPrevented) return;
  event.preventDefault();
  post(event.target, event.submitter);
});

document.addEventListener("input", ({ target: { form } }) => {
  if (!form?.matches("[data-filter]")) return;
  const started = ++generation;
  setTimeout(() => {
    if (started !== generation) return;
    generation++;
    history.replaceState(null, "", `?${new URLSearchParams([...new FormData(form)].filter(([, value]) => value))}`);
    reload();
  }, TYPING_PAUSE_MS);
});

document.addEventListener("keydown", (event) => {
  const box = document.querySelector("input[type=search]");
  if (event.key !== "/" || !box || event.target.matches("input, textarea, select")) return;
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
