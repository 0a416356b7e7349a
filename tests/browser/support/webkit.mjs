// WebKit, as in Safari and in every app of an iPhone: GTK's build of it, through WebDriver, with as
// much of puppeteer's face as the tests use. What a page says on its console is not heard.

import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

/** In ms: a browser starts, a command is answered. */
const PATIENCE = 60_000;
/** In ms: whether the page has an answer is asked for so often. */
const LOOK = 20;

/** @param {string} binary the browser */
export async function launchWebKit(binary) {
  // Xvfb chooses the display itself. `xvfb-run -a` can give two test files the same one.
  const xvfb = spawn('Xvfb', ['-displayfd', '1', '-nolisten', 'tcp', '-noreset'], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  process.once('exit', () => xvfb.kill());
  const [display] = await once(xvfb.stdout, 'data', { signal: AbortSignal.timeout(PATIENCE) });
  const port = await freePort();
  const env = { ...process.env, DISPLAY: `:${Number(display)}`, GDK_BACKEND: 'x11' };
  const driver = spawn('WebKitWebDriver', [`--port=${port}`], { stdio: 'ignore', env });
  // The browser exits when it loses its display.
  const end = () => {
    driver.kill();
    xvfb.kill();
  };
  process.once('exit', end);
  try {
    return await connect(port, binary, end);
  } catch (error) {
    end();
    throw error;
  }
}

/** @param {number} port of the driver @param {string} binary @param {() => void} end */
async function connect(port, binary, end) {
  const base = `http://127.0.0.1:${port}`;
  for (
    let left = PATIENCE / 100;
    !(await send(base, 'GET', '/status').catch(() => null));
    left -= 1
  ) {
    if (left <= 0) throw new Error('WebKitWebDriver does not answer');
    await sleep(100);
  }
  const wanted = { 'webkitgtk:browserOptions': { binary, args: ['--automation'] } };
  const { sessionId } = await send(base, 'POST', '/session', {
    capabilities: { alwaysMatch: wanted },
  });
  const session = `${base}/session/${sessionId}`;
  return new Browser(session, await send(session, 'GET', '/window'), end);
}

class Browser {
  /** @param {string} session @param {string} first its first window @param {() => void} end */
  constructor(session, first, end) {
    this.session = session;
    this.first = first;
    this.end = end;
    /** @type {Promise<any>} */
    this.last = Promise.resolve();
  }

  /**
   * A command for a window. They are for the one that was chosen last.
   * @param {string} handle @param {string} method @param {string} path @param {any} [body]
   */
  command(handle, method, path, body) {
    const sent = this.last.then(async () => {
      await send(this.session, 'POST', '/window', { handle });
      return send(this.session, method, path, body);
    });
    this.last = sent.catch(() => {});
    return sent;
  }

  /** Databases are apart by their sites' origins; cookies are not. */
  async createBrowserContext() {
    /** @type {Page[]} */
    const pages = [];
    return {
      newPage: async () => {
        const { handle } = await this.command(this.first, 'POST', '/window/new', {
          type: 'window',
        });
        pages.push(new Page(this, handle));
        return pages[pages.length - 1];
      },
      close: async () => {
        await pages[0]?.command('DELETE', '/cookie').catch(() => {});
        for (const page of pages) await page.close();
      },
    };
  }

  async close() {
    await send(this.session, 'DELETE', '').catch(() => {});
    this.end();
  }
}

class Page extends EventEmitter {
  /** @param {Browser} browser @param {string} handle */
  constructor(browser, handle) {
    super();
    this.browser = browser;
    this.handle = handle;
    this.isClosed = false;
  }

  /** @param {string} method @param {string} path @param {any} [body] */
  command(method, path, body) {
    return this.browser.command(this.handle, method, path, body);
  }

  /** @param {string} url */
  goto(url) {
    return this.command('POST', '/url', { url });
  }

  /** @param {string} script @param {any[]} args */
  run(script, ...args) {
    return this.command('POST', '/execute/sync', { script, args });
  }

  /**
   * Other pages' commands go on while it runs.
   * @param {(...args: any[]) => any} call @param {any[]} args
   */
  async evaluate(call, ...args) {
    const id = `answer${Math.random()}`;
    await this.run(
      `const [id, ...args] = arguments;
      Promise.resolve((${call})(...args)).then((value) => { window[id] = { value }; }, (error) => { window[id] = { error: String(error) }; });`,
      id,
      ...args,
    );
    for (;;) {
      const answer = await this.run(
        'const found = window[arguments[0]]; delete window[arguments[0]]; return found ?? null;',
        id,
      );
      if (answer?.error) throw new Error(answer.error);
      if (answer) return answer.value;
      await sleep(LOOK);
    }
  }

  async close() {
    if (this.isClosed) return;
    this.isClosed = true;
    await this.command('DELETE', '/window').catch(() => {});
  }
}

/** @param {string} base @param {string} method @param {string} path @param {any} [body] */
async function send(base, method, path, body) {
  const answer = await fetch(base + path, {
    method,
    body: body && JSON.stringify(body),
    signal: AbortSignal.timeout(PATIENCE),
  });
  const { value } = /** @type {any} */ (await answer.json());
  if (!answer.ok) throw new Error(`${value.error}: ${value.message}`);
  return value;
}

/** @returns {Promise<number>} */
function freePort() {
  return new Promise((resolve) => {
    const server = createServer().listen(0, '127.0.0.1', () => {
      const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
      server.close(() => resolve(port));
    });
  });
}
