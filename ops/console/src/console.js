// Keeps the page up to date, says when it is not, and says what a bar stands for. All of it works without.
"use strict";

const part = () => document.querySelector("[data-live]");
// The console says every few seconds that the page is to be read again. If it is silent for longer, or does not answer, it hangs.
const PATIENCE = 10000;
// A page that someone is using is not replaced. After this time, it says that it is out of date.
const PAUSE_MAX = 60000;
let waiting = false;
let newest = new Date();
let shown = newest;
const isError = () => "error" in part().dataset;

// What a person is doing is not taken away. A section with `data-expanded` was opened by the console, and not by a person.
const busy = () => {
  const live = part();
  const typed = [...live.querySelectorAll("input:not([type=hidden]):not([type=checkbox])")].some((field) => field.value !== field.defaultValue);
  return typed || live.querySelector(":focus-visible, input:checked, details[open]:not([data-expanded]), [data-typed], .slot:hover") !== null || String(getSelection()) !== "";
};

// Old numbers must not look like new ones.
const old = (isOld) => {
  if (isError()) return;
  const said = document.querySelector("#old");
  if (isOld && said.hidden) said.querySelector("time").textContent = shown.toLocaleTimeString("en-GB", { timeZone: document.querySelector("#zone").textContent });
  if (said.hidden === isOld) said.hidden = !isOld;
};

const refresh = async () => {
  if (waiting || !part() || document.hidden) return;
  waiting = true;
  const slow = setTimeout(() => old(true), PATIENCE);
  try {
    const answer = await fetch(location.href, { headers: { "X-Refresh": "yes" }, signal: AbortSignal.timeout(20000) });
    if (answer.headers.has("X-Session-Ended")) return location.reload();
    if (!answer.ok) return old(true);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    const fresh = page.querySelector("[data-live]");
    if (!fresh || isError()) return location.reload();
    newest = new Date();
    document.title = page.title;
    if (!busy()) {
      part().replaceWith(fresh);
      shown = newest;
    }
    old(newest - shown > PAUSE_MAX);
    document.querySelector("#silent").replaceWith(page.querySelector("#silent"));
  } catch {
    old(true);
  } finally {
    clearTimeout(slow);
    waiting = false;
  }
};

// A browser opens only six connections to one server, and this one stays open. So one page has it, and tells the others.
const watch = () => {
  const news = new BroadcastChannel("changed");
  news.addEventListener("message", refresh);
  const tell = () => {
    news.postMessage("");
    refresh();
  };
  const listen = () => {
    const changes = new EventSource("/live");
    changes.addEventListener("changed", tell);
    changes.addEventListener("error", tell);
    // The next page has its turn when this one is closed.
    return new Promise(() => {});
  };
  if (navigator.locks) navigator.locks.request("live", listen);
  setInterval(() => new Date() - newest > PATIENCE && refresh(), PATIENCE / 4);
};

if (part()) {
  watch();
  document.addEventListener("visibilitychange", refresh);
}

// A double click sends a form once. Else it would make two codes, and show one.
document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.method === "get") return;
  if (event.timeStamp - form.sentAt < PATIENCE) event.preventDefault();
  else form.sentAt = event.timeStamp;
});
addEventListener("pageshow", () => [...document.forms].forEach((form) => delete form.sentAt));

// New codes are shown only once, so the browser asks before it leaves them. A page cannot see whether a download succeeded.
const newCodes = [...document.querySelectorAll(".newcodes code")].map((code) => code.textContent);
if (newCodes.length > 0) {
  const ask = (event) => event.preventDefault();
  addEventListener("beforeunload", ask);
  document.addEventListener("copy", () => {
    const copied = String(getSelection());
    if (newCodes.every((code) => copied.includes(code))) removeEventListener("beforeunload", ask);
  });
}

// Escape closes the innermost open menu or form, and returns the focus to its button.
document.addEventListener("keydown", (event) => {
  const menu = event.key === "Escape" && event.target.closest?.("details[open]");
  if (!menu) return;
  menu.open = false;
  menu.querySelector("summary").focus();
});

// Show the hovered bar's value above the chart, in place of the newest value.
document.addEventListener("pointerover", (event) => {
  const slot = event.target.closest?.(".slot");
  for (const output of document.querySelectorAll(".chart output")) {
    output.dataset.newest ??= output.textContent;
    const said = slot && output.closest(".chart").contains(slot) ? slot.textContent : output.dataset.newest;
    if (output.textContent !== said) output.textContent = said;
  }
});

// A menu that covers the page closes when the pointer or the focus goes elsewhere.
for (const type of ["click", "focusin"]) {
  document.addEventListener(type, (event) => {
    for (const menu of document.querySelectorAll(".menuhead .menu[open]")) {
      if (!menu.contains(event.target)) menu.open = false;
    }
  });
}
