// Reloads the content of a visible page, highlights parts of the map, and handles keys and the theme.
// Every page also works without this script.
"use strict";

const root = document.documentElement;
root.dataset.theme = localStorage.theme ?? "";

addEventListener("DOMContentLoaded", () => {
  const [content, live, theme, find] = ["content", "live", "theme", "find"].map((id) => document.getElementById(id));
  let shown = content.innerHTML;
  let loadedAt = Date.now();

  // Returns the controls by an identity that outlasts a reload. Several links may have one address.
  function controls() {
    const all = new Map();
    for (const control of content.querySelectorAll("a, input, button, summary, details")) {
      let identity = control.tagName + (control.getAttribute("href") ?? control.name);
      while (all.has(identity)) identity += "+";
      all.set(identity, control);
    }
    return all;
  }

  // Replaces the content, and keeps the focus, typed text and open details.
  function replace(next) {
    const before = controls();
    const focused = [...before].find(([, control]) => control === document.activeElement)?.[0];
    const scrolled = content.querySelector(".canvas")?.scrollLeft;
    shown = next.innerHTML;
    content.replaceChildren(...next.childNodes);
    for (const [identity, control] of controls()) {
      const old = before.get(identity);
      if (old?.tagName === "INPUT") control.replaceWith(old);
      if (old?.open) control.open = true;
    }
    controls().get(focused)?.focus({ preventScroll: true });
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

  // Moves the focus from a card of the map to the nearest one in a direction.
  function step(card, [right, down]) {
    const from = card.getBoundingClientRect();
    const distance = (other) => {
      const to = other.getBoundingClientRect();
      const [x, y] = [to.x - from.x, to.y - from.y];
      const isAhead = right ? x * right > from.width / 2 : y * down > 0 && Math.abs(x) < from.width / 2;
      return isAhead ? 4 * Math.abs(x) + Math.abs(y) : Infinity;
    };
    const ahead = [...content.querySelectorAll(".card[href]")].filter((other) => distance(other) < Infinity);
    ahead.sort((one, other) => distance(one) - distance(other))[0]?.focus();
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
    const direction = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key];
    if (direction && event.target.matches(".card") && !event.altKey && !event.metaKey) {
      event.preventDefault();
      step(event.target, direction);
    }
  });
});
