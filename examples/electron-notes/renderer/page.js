// Helpers for the elements of index.html.

export const element = (id) => document.getElementById(id);

/** Shows the message of an error until the user's next action. */
export function showError(error) {
  element('error').textContent = error.message;
  element('error').hidden = false;
}

/** Handles an event instead of the browser, and shows the error if `action` fails. */
export async function runAction(event, action) {
  event.preventDefault();
  element('error').hidden = true;
  try {
    await action(event);
  } catch (error) {
    showError(error);
  }
}

export function handle(target, eventName, action) {
  target.addEventListener(eventName, (event) => runAction(event, action));
}

/** Disables buttons until `action` has ended. */
export async function whileDisabled(buttons, action) {
  for (const button of buttons) button.disabled = true;
  try {
    await action();
  } finally {
    for (const button of buttons) button.disabled = false;
  }
}

/** Resolves with whether the user wants to delete something. */
export function confirmDeletion(question, effect) {
  const dialog = element('delete-dialog');
  element('delete-question').textContent = question;
  element('delete-effect').textContent = effect;
  dialog.returnValue = '';
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => {
      // It may have the name of a file, which must not outlast a logout.
      element('delete-question').textContent = '';
      resolve(dialog.returnValue === 'delete');
    };
  });
}

/**
 * Sets the value of a field, and clears its undo history. Otherwise, undo and redo would bring back
 * text from another note, or a password. Chromium drops the history of an element that is removed.
 */
export function resetField(field, value = '') {
  const { parentNode, nextSibling } = field;
  const hadFocus = field === document.activeElement;
  field.remove();
  field.value = value;
  parentNode.insertBefore(field, nextSibling);
  if (hadFocus) field.focus();
}
