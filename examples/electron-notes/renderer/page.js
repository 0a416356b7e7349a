// Helpers for the elements of index.html.

export const element = (id) => document.getElementById(id);

/** Shows the message of an error until the user's next action. */
export function showError(error) {
  element('error').textContent = error.message;
  element('error').hidden = false;
}

/** Handles an event instead of the browser, and shows the error if `action` fails. */
export function handle(target, eventName, action) {
  target.addEventListener(eventName, async (event) => {
    event.preventDefault();
    element('error').hidden = true;
    try {
      await action(event);
    } catch (error) {
      showError(error);
    }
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
