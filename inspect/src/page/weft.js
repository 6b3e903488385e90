// Reloads the content of a visible page, highlights parts of the map, and handles the key "/" and the theme.
// Every page also works without this script.
"use strict";

const root = document.documentElement;
root.dataset.theme = localStorage.theme ?? "";

addEventListener("DOMContentLoaded", () => {
  const [content, live, theme, find] = ["content", "live", "theme", "find"].map((id) => document.getElementById(id));
  let shown = content.innerHTML;
  let loadedAt = Date.now();

  // Replaces the content, and keeps the focus, typed text and open details.
  function replace(next) {
    const controls = () => [...content.querySelectorAll("a, input, button, summary, details")];
    const identity = (control) => control.tagName + (control.getAttribute("href") ?? control.name);
    const before = new Map(controls().map((control) => [identity(control), control]));
    const focused = content.contains(document.activeElement) && identity(document.activeElement);
    const scrolled = content.querySelector(".canvas")?.scrollLeft;
    shown = next.innerHTML;
    content.replaceChildren(...next.childNodes);
    for (const control of controls()) {
      const old = before.get(identity(control));
      if (old?.tagName === "INPUT") control.replaceWith(old);
      if (old?.open) control.open = true;
    }
    controls().find((control) => identity(control) === focused)?.focus({ preventScroll: true });
    content.querySelector(".canvas")?.scrollTo(scrolled, 0);
  }

  // Fades all of the map but an arrow with its cards, or a card with its arrows and their cards.
  function highlight(target) {
    const parts = [...content.querySelectorAll("[data-cards]")];
    const cards = (part) => part.dataset.cards.split(" ");
    const chosen = target?.closest("[data-cards]");
    const arrows = parts.filter((part) => part === chosen || (chosen && cards(part).includes(chosen.dataset.cards)));
    const lit = new Set(arrows.flatMap(cards));
    for (const part of parts) part.classList.toggle("faded", !!chosen && !arrows.includes(part) && !lit.has(part.dataset.cards));
  }

  async function reload() {
    const response = await fetch(location.href, { signal: AbortSignal.timeout(45000) });
    const next = new DOMParser().parseFromString(await response.text(), "text/html").getElementById("content");
    // Old facts with their age are worth more than an error. Selected text is about to be copied.
    if (!next || "failed" in next.dataset || getSelection().toString()) return;
    if (next.innerHTML !== shown) replace(next);
    delete content.dataset.failed;
    loadedAt = Date.now();
  }

  function showAge() {
    const seconds = Math.round((Date.now() - loadedAt) / 1000);
    const state = "failed" in content.dataset ? "no data" : seconds < 8 ? "live" : `${seconds} s old`;
    live.textContent = state;
    live.className = state === "live" ? "fine" : "warning";
  }

  function schedule() {
    setTimeout(async () => {
      if (!document.hidden) await reload().catch(showAge);
      schedule();
    }, content.dataset.seconds * 1000);
  }

  schedule();
  showAge();
  setInterval(showAge, 1000);
  for (const kind of ["pointerover", "focusin"]) content.addEventListener(kind, (event) => highlight(event.target));
  for (const kind of ["pointerleave", "focusout"]) content.addEventListener(kind, () => highlight(null));
  theme.hidden = false;
  theme.onclick = () => {
    const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
    localStorage.theme = root.dataset.theme = isDark ? "light" : "dark";
  };
  addEventListener("keydown", (event) => {
    if (event.key === "/" && event.target.tagName !== "INPUT") {
      event.preventDefault();
      find.focus();
    }
  });
});
