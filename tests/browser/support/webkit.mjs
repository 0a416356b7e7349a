// Drives WebKit, the engine of Safari and of iOS apps, using WebKitGTK's WebDriver server. The
// classes implement the part of Puppeteer's API that the tests use. Console output is not captured.

import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { findFreePort } from '../../../tools/servers/listen.mjs';

/** Time limit for starting Xvfb or the driver, and for each WebDriver command. */
const TIMEOUT_MS = 60_000;

/** Interval between checks of whether the driver has started. */
const STARTUP_POLL_INTERVAL_MS = 100;

/** Interval between checks of whether a function passed to `evaluate` has finished. */
const RESULT_POLL_INTERVAL_MS = 20;

/**
 * Makes JavaScriptCore compile all JavaScript, because its interpreter (LLInt) can crash the page.
 *
 * In WebKitGTK 2.50.6 on x86-64, `restoreStackPointerAfterCall` of LowLevelInterpreter.asm takes two
 * instructions to set the stack pointer. A signal between them overwrites the caller's variables,
 * and JavaScriptCore sends one whenever it has compiled a WebAssembly function.
 */
const JAVASCRIPTCORE_OPTIONS = { JSC_useLLInt: 'false' };

/**
 * Launches WebKit on a virtual X display. The caller must close it.
 *
 * @param {string} executablePath - Path of the browser, not of the driver.
 */
export async function launchWebKit(executablePath) {
  // Xvfb picks a free display number itself. `xvfb-run -a` can give two test files the same one.
  const xvfb = spawn('Xvfb', ['-displayfd', '1', '-nolisten', 'tcp', '-noreset'], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  process.once('exit', () => xvfb.kill());
  const [display] = await once(xvfb.stdout, 'data', { signal: AbortSignal.timeout(TIMEOUT_MS) });

  const port = await findFreePort();
  const env = {
    ...process.env,
    ...JAVASCRIPTCORE_OPTIONS,
    DISPLAY: `:${Number(display)}`,
    GDK_BACKEND: 'x11',
  };
  const driver = spawn('WebKitWebDriver', [`--port=${port}`], { stdio: 'ignore', env });
  // This also ends the browser, which exits when it loses its display.
  const killProcesses = () => {
    driver.kill();
    xvfb.kill();
  };
  process.once('exit', killProcesses);

  try {
    const driverUrl = `http://127.0.0.1:${port}`;
    await waitForDriver(driverUrl);
    const sessionUrl = await createSession(driverUrl, executablePath);
    const initialWindow = await sendCommand(sessionUrl, 'GET', '/window');
    return new Browser(sessionUrl, initialWindow, killProcesses);
  } catch (error) {
    killProcesses();
    throw error;
  }
}

/** @param {string} driverUrl */
async function waitForDriver(driverUrl) {
  for (let waitedMs = 0; waitedMs <= TIMEOUT_MS; waitedMs += STARTUP_POLL_INTERVAL_MS) {
    const status = await sendCommand(driverUrl, 'GET', '/status').catch(() => null);
    if (status) return;
    await sleep(STARTUP_POLL_INTERVAL_MS);
  }
  throw new Error('WebKitWebDriver is not responding');
}

/**
 * Starts the browser and returns the URL of its WebDriver session.
 *
 * @param {string} driverUrl
 * @param {string} executablePath
 */
async function createSession(driverUrl, executablePath) {
  const browserOptions = { binary: executablePath, args: ['--automation'] };
  const { sessionId } = await sendCommand(driverUrl, 'POST', '/session', {
    capabilities: { alwaysMatch: { 'webkitgtk:browserOptions': browserOptions } },
  });
  return `${driverUrl}/session/${sessionId}`;
}

/** A WebDriver session, in place of Puppeteer's `Browser`. */
class Browser {
  #sessionUrl;
  #initialWindow;
  #killProcesses;
  /** @type {Promise<unknown>} */
  #lastCommand = Promise.resolve();

  /**
   * @param {string} sessionUrl
   * @param {string} initialWindow - Handle of the window that the session started with.
   * @param {() => void} killProcesses
   */
  constructor(sessionUrl, initialWindow, killProcesses) {
    this.#sessionUrl = sessionUrl;
    this.#initialWindow = initialWindow;
    this.#killProcesses = killProcesses;
  }

  /**
   * Sends a command to a window. WebDriver applies each command to the window that was selected
   * last, so commands are queued, and each one first selects its window.
   *
   * @param {string} windowHandle
   * @param {string} method
   * @param {string} path
   * @param {object} [body]
   */
  sendToWindow(windowHandle, method, path, body) {
    const result = this.#lastCommand.then(async () => {
      await sendCommand(this.#sessionUrl, 'POST', '/window', { handle: windowHandle });
      return sendCommand(this.#sessionUrl, method, path, body);
    });
    this.#lastCommand = result.catch(() => {});
    return result;
  }

  /**
   * Emulates a context with a group of windows. Storage is isolated because each test uses its own
   * origin. Cookies are not, so `close` deletes them.
   */
  async createBrowserContext() {
    /** @type {Page[]} */
    const pages = [];
    return {
      newPage: async () => {
        const { handle } = await this.sendToWindow(this.#initialWindow, 'POST', '/window/new', {
          type: 'window',
        });
        const page = new Page(this, handle);
        pages.push(page);
        return page;
      },
      close: async () => {
        await pages[0]?.deleteCookies().catch(() => {});
        for (const page of pages) await page.close();
      },
    };
  }

  async close() {
    await sendCommand(this.#sessionUrl, 'DELETE', '').catch(() => {});
    this.#killProcesses();
  }
}

/** A browser window, in place of Puppeteer's `Page`. It accepts listeners, but emits no events. */
class Page extends EventEmitter {
  #browser;
  #windowHandle;
  #isClosed = false;

  /**
   * @param {Browser} browser
   * @param {string} windowHandle
   */
  constructor(browser, windowHandle) {
    super();
    this.#browser = browser;
    this.#windowHandle = windowHandle;
  }

  /** @param {string} url */
  goto(url) {
    return this.#send('POST', '/url', { url });
  }

  /**
   * Runs a function in the page and returns its result. The result is polled for, so that a slow
   * function does not block the commands of other windows.
   *
   * @param {Function} pageFunction
   * @param {unknown[]} args
   */
  async evaluate(pageFunction, ...args) {
    const resultKey = `result${Math.random()}`;
    await this.#executeScript(
      `const [resultKey, ...args] = arguments;
      Promise.resolve((${pageFunction})(...args)).then(
        (value) => { window[resultKey] = { value }; },
        (error) => { window[resultKey] = { error: String(error) }; },
      );`,
      resultKey,
      ...args,
    );
    for (;;) {
      const result = await this.#executeScript(
        `const [resultKey] = arguments;
        const result = window[resultKey];
        delete window[resultKey];
        return result ?? null;`,
        resultKey,
      );
      if (result?.error) throw new Error(result.error);
      if (result) return result.value;
      await sleep(RESULT_POLL_INTERVAL_MS);
    }
  }

  deleteCookies() {
    return this.#send('DELETE', '/cookie');
  }

  async close() {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#send('DELETE', '/window').catch(() => {});
  }

  /**
   * @param {string} script - The body of a function, which receives `args` as `arguments`.
   * @param {unknown[]} args
   */
  #executeScript(script, ...args) {
    return this.#send('POST', '/execute/sync', { script, args });
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {object} [body]
   */
  #send(method, path, body) {
    return this.#browser.sendToWindow(this.#windowHandle, method, path, body);
  }
}

/**
 * Sends a WebDriver command and returns the `value` of its response.
 *
 * @param {string} baseUrl - URL of the driver or of a session.
 * @param {string} method
 * @param {string} path
 * @param {object} [body]
 */
async function sendCommand(baseUrl, method, path, body) {
  const response = await fetch(baseUrl + path, {
    method,
    body: body && JSON.stringify(body),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  const { value } = await response.json();
  if (!response.ok) throw new Error(`${value.error}: ${value.message}`);
  return value;
}
