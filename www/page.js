// Entry point of the web demo. Connects the form, the comparison and the views.
import { BusyError, deleteLeftoverCopies, runComparison } from './comparison.js';
import { FormError } from './database-check.js';
import { addDoctorPanel } from './doctor-panel.js';
import { byId } from './dom.js';
import { clearFormError, getPullMode, initForm, prepareSource, showFormError } from './form.js';
import { ProgressView, setStatus } from './progress-view.js';
import { hideResult, showResult } from './result-view.js';

const progressView = new ProgressView();

/**
 * Set while a comparison is running.
 *
 * @type {AbortController | undefined}
 */
let controller;

initForm();
addDoctorPanel();
deleteLeftoverCopies();
setStatus('Press “Start” to begin.');
byId('form').addEventListener('submit', (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  if (!controller) start();
});
byId('cancel').addEventListener('click', () => controller?.abort());
// The workers would otherwise keep their databases open, which delays the deletion.
addEventListener('pagehide', () => controller?.abort());

async function start() {
  controller = new AbortController();
  const { signal } = controller;
  clearFormError();
  hideResult();
  progressView.reset();
  setRunning(true);
  /** @type {FormError | undefined} */
  let formError;
  try {
    setStatus('Checking the database.');
    await compareAndShowResult(await prepareSource(signal), signal);
  } catch (error) {
    if (signal.aborted) {
      progressView.showCancelled();
      setStatus('Cancelled. The copies in your browser were deleted.');
    } else if (error instanceof BusyError) {
      setStatus('A sync is already running in another tab. Wait until it has finished.');
    } else if (error instanceof FormError) {
      setStatus('Nothing was synced.');
      formError = error;
    } else {
      setStatus(`The comparison failed: ${error.message}`);
      throw error;
    }
  } finally {
    controller = undefined;
    setRunning(false);
  }
  // The error focuses an input, which works only after the form has been enabled again.
  if (formError) showFormError(formError);
}

/**
 * @param {import('./form.js').Source} source
 * @param {AbortSignal} signal
 */
async function compareAndShowResult(source, signal) {
  const mode = getPullMode();
  const params = { urls: source.urls, auth: source.auth, mode };
  const hasResults = () => {
    const { builtin, plugin } = progressView.getResults();
    return Boolean(builtin && plugin);
  };

  progressView.showWaiting(source.totalDocs);
  const verification = await runComparison(params, progressView, signal).catch((error) => {
    // If the user cancels after the syncs, during verification, still show their results.
    if (signal.aborted && hasResults()) return undefined;
    throw error;
  });
  if (!hasResults()) {
    progressView.showFailures();
    return;
  }

  const databasesDiffer = verification?.differences.length > 0;
  const sourceChanged = databasesDiffer && (await source.hasChanged().catch(() => false));
  const preflightCounts = await source.fetchPreflightCounts?.();
  progressView.showFinalCounters();
  const results = progressView.getResults();
  showResult({ results, verification, preflightCounts, sourceChanged, mode });

  if (mode === 'failure') setStatus('Done.');
  else if (!verification) setStatus('The comparison was cancelled.');
  else if (databasesDiffer) setStatus('Done: the databases differ.');
  else setStatus('Done: the databases are equal.');
}

/**
 * Enables either the form or the Cancel button, and moves the focus off the disabled button.
 *
 * @param {boolean} isRunning
 */
function setRunning(isRunning) {
  const enabledButton = byId(isRunning ? 'cancel' : 'run');
  const disabledButton = byId(isRunning ? 'run' : 'cancel');
  const shouldMoveFocus = [disabledButton, document.body].includes(document.activeElement);
  byId('settings').disabled = isRunning;
  disabledButton.disabled = true;
  enabledButton.disabled = false;
  if (shouldMoveFocus) enabledButton.focus({ preventScroll: true });
}
