// A pause that can be cut short.

/**
 * @param {number} ms
 * @param {(end: () => void) => void} begun called at once with a function that ends it early
 * @returns {Promise<undefined>}
 */
export function pause(ms, begun) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    begun(() => {
      clearTimeout(timer);
      resolve(undefined);
    });
  });
}
