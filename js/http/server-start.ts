// Waits for a server that may be starting. Some hosts shut an idle server down, and hold requests
// while they start it again, which can take minutes.
//
// PouchDB has no timeout, and never aborts a request. A host may rely on that, so requests stay open
// here too. PouchDB also sends only one until the server responds, and a host may reject further
// ones. So once a request has failed, later ones wait for those that are still open.
import { Notifier } from '../util/async.js';
import { markAsNetworkError } from './error-classes.js';
import type { Liveness } from './liveness.js';
import type { Send } from './types.js';

/** While the server may be starting, a timeout only tells the app of the silence. */
export function withWaitForStart(send: Send, liveness: Liveness): Send {
  let openCount = 0;
  let hasFailed = false;
  const requestEnded = new Notifier();
  const mustWait = () => hasFailed && openCount > 0 && liveness.mayBeStarting;
  const toleratesTimeout = () => {
    if (!liveness.mayBeStarting) return false;
    liveness.reportSilence();
    return true;
  };

  return async (url, init) => {
    const { deadline, signal } = init;
    liveness.recordRequest();
    if (!liveness.mayBeStarting) return send(url, init);
    while (mustWait() && !signal.aborted) await deadline.suspendDuring(requestEnded.wait(signal));
    openCount += 1;
    try {
      const response = await deadline.tolerateTimeouts(send(url, init), toleratesTimeout);
      // A 5xx status may come from a proxy that cannot reach the server yet.
      hasFailed ||= response.status >= 500;
      return response;
    } catch (error) {
      hasFailed ||= !signal.aborted;
      // Even an error of the app's `fetch` may then only mean that the host holds another request.
      if (openCount > 1 && liveness.mayBeStarting) markAsNetworkError(error);
      throw error;
    } finally {
      openCount -= 1;
      requestEnded.notifyAll();
    }
  };
}
