/** Returns a function that runs tasks one at a time, and resolves with the result of each. */
export function createQueue() {
  let lastTask = Promise.resolve();
  return (task) => {
    const result = lastTask.then(task);
    lastTask = result.catch(() => {});
    return result;
  };
}
