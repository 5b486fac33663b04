// A user of the studio in Chromium. CHROMIUM names the browser.

import assert from "node:assert/strict";
import { chromium } from "playwright-core";
import { eventually } from "./servers.js";

export function launch(...args) {
  return chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args });
}

export class Visitor {
  /** Exceptions of the page, breaches of its policy, and requests to other hosts. */
  faults = [];

  static async of(browser, server, options = {}) {
    const visitor = new Visitor();
    const context = await browser.newContext({
      viewport: { width: 1360, height: 850 },
      ...options,
    });
    const page = await context.newPage();
    page.on("pageerror", (error) => visitor.faults.push(error.stack));
    page.on("dialog", (dialog) => visitor.faults.push(dialog.message()));
    page.on(
      "console",
      (message) => /Policy|Trusted/.test(message.text()) && visitor.faults.push(message.text()),
    );
    page.on(
      "request",
      (request) => request.url().startsWith(server.url) || visitor.faults.push(request.url()),
    );
    return Object.assign(visitor, { page, server, dialog: page.getByRole("dialog") });
  }

  async leave() {
    await this.page.context().close();
    assert.deepEqual(this.faults, []);
  }

  open(route) {
    return this.page.goto(`${this.server.url}#/${route}`);
  }

  async openKey(key) {
    await this.open(`keys?key=${key}`);
    await this.sees(key, ".detail h2");
  }

  async logIn(user, password) {
    await this.page.getByLabel("User", { exact: true }).fill(user);
    await this.page.getByLabel("Password").fill(password);
    await this.press("Log in");
  }

  /** A row or a node is named by a text in it. */
  press(name, row) {
    const scope = row
      ? this.page.locator("tr, .node, li:has(> p)").filter({ hasText: row })
      : this.page;
    return scope.getByRole("button", { name, exact: true }).first().click();
  }

  async enter(label, text) {
    const input = this.page.getByLabel(label, { exact: true }).and(this.page.locator("input"));
    await input.fill(text);
    await input.press("Enter");
  }

  /** Fills the open dialog, and presses its button. */
  async answer(verb, fields = {}) {
    for (const [label, text] of Object.entries(fields)) {
      await this.dialog.getByLabel(label, { exact: true }).fill(text);
    }
    await this.dialog.getByRole("button", { name: verb, exact: true }).click();
  }

  /** As `answer`, and waits until that has succeeded. */
  async submit(verb, fields) {
    await this.answer(verb, fields);
    await eventually(async () => assert.deepEqual(await this.dialog.allInnerTexts(), []), 15);
  }

  async textOf(selector = "body") {
    return (await this.page.locator(selector).allInnerTexts()).join("\n");
  }

  sees(expected, selector) {
    return eventually(async () => {
      const text = await this.textOf(selector);
      const isThere = typeof expected === "string" ? text.includes(expected) : expected.test(text);
      assert.ok(isThere, `${expected} is not in: ${text.slice(0, 2000)}`);
    }, 20);
  }

  /** Runs a line in the console, and returns what it shows for it. */
  async run(line) {
    const count = await this.page.locator(".entry").count();
    await this.enter("Command", line);
    return this.page.locator(".entry").nth(count).locator(".reply").innerText();
  }
}

/** Makes a test that has a visitor of its own. */
export function visiting(place, body, options) {
  return async () => {
    const visitor = await Visitor.of(place.browser, place.server, options);
    try {
      await body(visitor, place.server);
    } finally {
      await visitor.leave();
    }
  };
}
