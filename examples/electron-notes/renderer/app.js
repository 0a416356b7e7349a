// The login, and the account that is open.
import { openEditor } from './editor.js';
import { logOut } from './logout.js';
import { Notebook } from './notebook.js';
import { element, handle, resetField, showError, whileDisabled } from './page.js';
import { checkAccess, explain, normalizeUrl } from './server.js';
import { showStatus } from './status.js';

/** The key in localStorage of the database URL and the user name. The password is never stored. */
const ACCOUNT_KEY = 'account';

let account = JSON.parse(localStorage.getItem(ACCOUNT_KEY));
let notebook;

function showScreen() {
  element('login').hidden = Boolean(account);
  element('workspace').hidden = !account;
  element('user').textContent = account?.name ?? '';
}

/** Shows the account's notes. This needs neither the password nor a connection. */
function openAccount() {
  notebook = new Notebook(account);
  openEditor(notebook).catch(showError);
  showStatus(notebook);
}

function forgetAccount() {
  notebook = undefined;
  account = null;
  localStorage.removeItem(ACCOUNT_KEY);
  resetField(element('resume-password'));
  element('status').textContent = '';
  showScreen();
}

async function checkLogin(candidate, password) {
  try {
    await checkAccess(candidate, password);
  } catch (error) {
    throw new Error(`Could not log in. ${explain(error)}`, { cause: error });
  }
}

async function logIn() {
  const newAccount = { url: normalizeUrl(element('url').value), name: element('name').value };
  const password = element('password').value;
  await checkLogin(newAccount, password);
  for (const id of ['url', 'name', 'password']) resetField(element(id));
  account = newAccount;
  localStorage.setItem(ACCOUNT_KEY, JSON.stringify(account));
  openAccount();
  notebook.sync.start(password);
  showScreen();
}

async function resumeSync() {
  const password = element('resume-password').value;
  await checkLogin(account, password);
  resetField(element('resume-password'));
  notebook.sync.start(password);
}

/** The account and its sync must not change while a password is checked. */
const exclusively = (action) =>
  whileDisabled(document.querySelectorAll('#login button, footer button'), action);

handle(element('login'), 'submit', () => exclusively(logIn));
handle(element('resume'), 'submit', () => exclusively(resumeSync));
handle(element('retry'), 'click', () => notebook.sync.start());
handle(element('logout'), 'click', () => logOut(notebook, forgetAccount));

if (account) openAccount();
showScreen();
