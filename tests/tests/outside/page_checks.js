// Runs in a console page, for page_checks.rs.
"use strict";

globalThis.checks = {
  describe: (element) => element.outerHTML.slice(0, 140),

  backticks: () => document.body.innerText.split("\n").filter((line) => line.includes("`")),

  // Enter in a text field presses the form's first button, unless that is disabled.
  ambiguousForms: () =>
    [...document.forms].filter((form) => {
      const buttons = form.querySelectorAll("button, [type=submit]");
      return buttons.length > 1 && !buttons[0].disabled && form.querySelector("[name=reason]");
    }).map(checks.describe),

  // Opens every menu, lists the controls, and notes how each one looks when Tab leaves it.
  watchFocus() {
    document.activeElement.blur();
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
    // A menu closes when the focus leaves it, so it is opened again, as the Enter key would.
    if (control.matches("summary")) control.parentElement.open = true;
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
