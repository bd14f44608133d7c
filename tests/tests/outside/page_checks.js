// Runs in a console page, for page_checks.rs.
"use strict";

globalThis.checks = {
  describe: (element) => element.outerHTML.slice(0, 140),

  backticks: () => document.body.innerText.split("\n").filter((line) => line.includes("`")),

  // Opens every menu, lists the controls, and notes how each one looks when Tab leaves it.
  watchFocus() {
    document.querySelectorAll("details").forEach((menu) => {
      menu.removeAttribute("name");
      menu.open = true;
    });
    const controls = document.querySelectorAll("a[href], button, input, select, textarea, summary");
    this.unreached = new Set([...controls].filter((it) => it.checkVisibility() && !it.disabled));
    this.invisible = new Set();
    this.listener ??= addEventListener("keydown", () => this.noteFocus(), true) ?? true;
    return this.unreached.size;
  },

  noteFocus() {
    const control = document.activeElement;
    // Arrow keys move between the radio buttons of a group.
    if (control.type === "radio") document.getElementsByName(control.name).forEach((it) => it !== control && this.unreached.delete(it));
    if (!this.unreached.delete(control)) return;
    const style = getComputedStyle(control);
    const hasRing = style.outlineStyle !== "none" && parseFloat(style.outlineWidth) > 0;
    const isOnScreen = [...control.getClientRects()].some(({ left, top, width, height }) =>
      [0.05, 0.5, 0.95].some((x) => [0.05, 0.5, 0.95].some((y) => control.contains(document.elementFromPoint(left + x * width, top + y * height)))),
    );
    if (!hasRing || !isOnScreen) this.invisible.add(control);
  },
};
