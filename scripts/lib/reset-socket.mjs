// Aborts TCP connections, for the proxies that simulate a network.

/**
 * Closes a socket at once, with a TCP reset unless it is in the middle of `end()`.
 *
 * Use this instead of `socket.resetAndDestroy()`. While a shutdown is pending, libuv refuses a reset
 * with EINVAL (see `uv_tcp_close_reset`). Node then never closes the handle, and waits for it
 * forever when the process exits.
 *
 * @param {import('node:net').Socket} socket
 */
export function resetSocket(socket) {
  const isShuttingDown = socket.writableEnded && !socket.writableFinished;
  if (isShuttingDown) socket.destroy();
  else socket.resetAndDestroy();
}
