// The main process only opens the window. The notes and the sync are in the renderer, which needs
// nothing from Node. There is therefore no preload script and no IPC.
import { app, BrowserWindow, session } from 'electron';

function openWindow() {
  session.defaultSession.setPermissionCheckHandler(() => false);
  session.defaultSession.setPermissionRequestHandler((_contents, _permission, respond) => {
    respond(false);
  });

  const window = new BrowserWindow({
    width: 960,
    height: 640,
    minWidth: 640,
    minHeight: 480,
    autoHideMenuBar: true,
    webPreferences: {
      contextIsolation: true,
      sandbox: true,
      nodeIntegration: false,
      // The spell checker would download its dictionaries from a third party.
      spellcheck: false,
    },
  });
  window.webContents.on('will-navigate', (event) => event.preventDefault());
  window.webContents.setWindowOpenHandler(() => ({ action: 'deny' }));

  app.on('second-instance', () => {
    if (window.isDestroyed()) return;
    if (window.isMinimized()) window.restore();
    window.focus();
  });
  // The editor keeps the latest keystrokes in localStorage, which is written to disk with a delay.
  window.on('closed', () => session.defaultSession.flushStorageData());

  return window.loadFile('renderer/index.html');
}

// Otherwise, downloaded notes and attachments would remain in the HTTP cache after a logout.
app.commandLine.appendSwitch('disable-http-cache');

// Only one process can open the profile's IndexedDB.
if (app.requestSingleInstanceLock()) {
  // A top-level `await` would never end, because Electron is not ready until this module has run.
  app.whenReady().then(openWindow);
} else {
  app.quit();
}
