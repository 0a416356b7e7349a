// The login, the status line and the logout.
import { closeEditor, openEditor, saveEdits } from './editor.js';
import { connect, countChanges, Notebook } from './notebook.js';
import { element, handle, resetField, showError } from './page.js';

/** The key in localStorage of the database URL and the user name. The password is never stored. */
const ACCOUNT_KEY = 'account';

/** The hosts that may be used without HTTPS. The Content-Security-Policy has the same list. */
const LOCAL_HOSTS = ['localhost', '127.0.0.1'];

let account = JSON.parse(localStorage.getItem(ACCOUNT_KEY));
let notebook;

/** Checks a database URL, and returns it in a form that is the same for each login. */
function normalizeUrl(text) {
  const { protocol, username, password, hostname, origin, pathname } = new URL(text);
  const isLocal = protocol === 'http:' && LOCAL_HOSTS.includes(hostname);
  if (protocol !== 'https:' && !isLocal) throw new Error('The URL must start with https://.');
  if (username || password) throw new Error('The URL must not contain a name or a password.');
  if (pathname === '/') throw new Error('The URL must end with the name of the database.');
  return origin + pathname.replace(/\/$/, '');
}

function showScreen() {
  element('login').hidden = Boolean(account);
  element('workspace').hidden = !account;
  element('user').textContent = account?.name ?? '';
}

/** Shows the account's notes. This needs neither the password nor a connection. */
function openAccount() {
  notebook = new Notebook(account);
  openEditor(notebook).catch(showError);
  showScreen();
}

function forgetAccount() {
  notebook.stopSync();
  notebook = undefined;
  account = null;
  localStorage.removeItem(ACCOUNT_KEY);
  resetField(element('resume-password'));
  element('logout-problem').textContent = '';
  showScreen();
}

function describeProgress(done, filesLeft) {
  if (!filesLeft) return `Syncing ${Math.floor(done * 100)} %`;
  const files = filesLeft.count === 1 ? '1 file' : `${filesLeft.count} files`;
  return `Notes are ready, ${files} to go`;
}

function showStatus({ state, done, filesLeft, pendingUploads, error }) {
  const text = {
    connecting: 'Connecting',
    syncing: describeProgress(done, filesLeft),
    'up-to-date': 'Up to date',
    offline: 'Offline',
    error: `Sync failed: ${error?.message}`,
    stopped: 'Sync is off',
  }[state];
  const pending = pendingUploads ? `, ${countChanges(pendingUploads)} not uploaded` : '';
  element('status').textContent = text + pending;
}

function askForPassword() {
  element('resume').hidden = false;
}

function startSync(remote) {
  element('resume').hidden = true;
  showStatus({ state: 'connecting' });
  notebook.sync(remote, showStatus).catch((error) => {
    showStatus({ state: 'error', error });
    askForPassword();
  });
}

/** Disables the buttons that change the account or its sync, until `action` has ended. */
async function exclusively(action) {
  const buttons = document.querySelectorAll('#login button, footer button');
  for (const button of buttons) button.disabled = true;
  try {
    await action();
  } finally {
    for (const button of buttons) button.disabled = false;
  }
}

async function logIn() {
  const newAccount = { url: normalizeUrl(element('url').value), name: element('name').value };
  const remote = await connect(newAccount, element('password').value);
  for (const id of ['url', 'name', 'password']) resetField(element(id));
  account = newAccount;
  localStorage.setItem(ACCOUNT_KEY, JSON.stringify(account));
  openAccount();
  startSync(remote);
}

async function resumeSync() {
  const remote = await connect(account, element('resume-password').value);
  resetField(element('resume-password'));
  startSync(remote);
}

/** Deletes the local database, but only if the server has every edit. */
async function logOut() {
  try {
    await saveEdits();
    await notebook.uploadAll();
    // The user can type during the upload, but not between the last check and the deletion.
    await closeEditor(() => notebook.destroy());
  } catch (error) {
    element('logout-problem').textContent = `The upload failed. ${error.message}`;
    element('logout-dialog').showModal();
    return;
  }
  forgetAccount();
}

async function logOutAndKeepNotes() {
  element('logout-dialog').close();
  await closeEditor();
  forgetAccount();
}

handle(element('login'), 'submit', () => exclusively(logIn));
handle(element('resume'), 'submit', () => exclusively(resumeSync));
handle(element('logout'), 'click', () => exclusively(logOut));
handle(element('keep-notes'), 'click', () => exclusively(logOutAndKeepNotes));

if (account) {
  openAccount();
  showStatus({ state: 'stopped' });
  askForPassword();
} else {
  showScreen();
}
