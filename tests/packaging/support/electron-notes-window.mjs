// Operates the window of examples/electron-notes, as a person would.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { quitApp, startApp } from './electron-notes.mjs';
import { writeFiles } from './temp-projects.mjs';

export class App {
  /** @type {import('puppeteer-core').Page} */
  page;

  /** @type {string[]} Uncaught errors, and console errors such as violations of the CSP. */
  errors = [];

  /** @param {import('./electron-notes.mjs').Installation} installation */
  constructor(installation) {
    this.installation = installation;
  }

  async start() {
    this.page = await startApp(this.installation);
    this.page.on('pageerror', (error) => this.errors.push(String(error)));
    this.page.on('console', (message) => {
      // The browser logs each failed request, such as a 404 for the first checkpoint.
      const isFailedRequest =
        message.text().startsWith('Failed to load resource') &&
        message.location().url?.startsWith('http:');
      if (message.type() === 'error' && !isFailedRequest) this.errors.push(message.text());
    });
  }

  async quit() {
    if (this.page) await quitApp(this.page);
  }

  /** @param {string} selector */
  click(selector) {
    return this.page.locator(selector).click();
  }

  /**
   * Waits until an element is visible, and its text or value matches.
   *
   * @param {string} selector
   * @param {RegExp} [pattern]
   */
  async see(selector, pattern = /(?:)/) {
    const readText = `(() => {
      const element = document.querySelector(${JSON.stringify(selector)});
      return element?.checkVisibility() ? (element.value ?? element.innerText) : null;
    })()`;
    try {
      await this.page.waitForFunction(`${readText}?.match(${pattern})`, { polling: 50 });
    } catch (cause) {
      const text = await this.page.evaluate('document.body.innerText');
      throw new Error(`${selector} does not match ${pattern}. The page is:\n${text}`, { cause });
    }
  }

  /**
   * Fills in fields, and submits their form.
   *
   * @param {string} form
   * @param {Record<string, string>} valuesById
   */
  async submit(form, valuesById) {
    await this.see(`${form} button:enabled`);
    for (const [id, value] of Object.entries(valuesById)) {
      await this.page.$eval(`input#${id}`, (input) => input.select());
      await this.page.focus(`#${id}`);
      await this.page.keyboard.sendCharacter(value);
    }
    await this.click(`${form} button`);
  }

  /** @param {string} title */
  async openNote(title) {
    await this.click(`#list button::-p-text(${JSON.stringify(title)})`);
    await this.page.waitForSelector(`[aria-current=true]::-p-text(${JSON.stringify(title)})`);
  }

  /** @param {string} text - Is added to the end of the open note. */
  async append(text) {
    await this.page.focus('#text');
    await this.page.$eval('textarea', (area) => area.setSelectionRange(area.textLength, -1));
    await this.page.keyboard.sendCharacter(text);
  }

  /**
   * Like `append`, but holds back the editor's timer for saving. `window.saveNow()` fires it.
   *
   * @param {string} text
   */
  async appendWithoutSaving(text) {
    await this.page.evaluate(`{
      const { setTimeout } = window;
      const hold = (callback) => { window.saveNow = callback; };
      addEventListener('input', () => { window.setTimeout = hold; }, { capture: true, once: true });
      addEventListener('input', () => { window.setTimeout = setTimeout; }, { once: true });
    }`);
    await this.append(text);
  }

  /** @param {string} text */
  async createNote(text) {
    await this.click('#new-note');
    await this.see('#list', /Empty note/);
    await this.see('#text', /^$/);
    await this.append(text);
  }

  /** Deletes the open version of a note. */
  async deleteNote() {
    await this.click('#delete-note');
    await this.click('#confirm-delete');
  }

  /**
   * @param {string} name
   * @param {string} content
   */
  async attach(name, content) {
    await writeFiles(this.installation.profileDir, { [name]: content });
    await (await this.page.$('input#files')).uploadFile(join(this.installation.profileDir, name));
  }

  /**
   * Returns a function that resolves with each text that an element has had since this call.
   *
   * @param {string} selector
   */
  async record(selector) {
    const texts = await this.page.evaluateHandle((target) => {
      const added = [];
      new MutationObserver((records) => {
        for (const { addedNodes } of records) {
          for (const node of addedNodes) added.push(node.textContent);
        }
      }).observe(document.querySelector(target), { childList: true, subtree: true });
      return added;
    }, selector);
    return () => texts.jsonValue();
  }

  async countDatabases() {
    return (await this.page.evaluate(() => indexedDB.databases())).length;
  }

  /**
   * @param {RegExp} reason
   * @param {RegExp} notes
   */
  async assertLogoutIsRefused(reason, notes) {
    await this.click('#logout');
    await this.see('#logout-problem', reason);
    await this.see('#logout-notes', notes);
    await this.click('#stay');
    assert.equal(await this.countDatabases(), 1);
  }
}
