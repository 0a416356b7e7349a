// The list of notes, with one button for each version.
import { titleOf } from './notebook.js';
import { element, runAction } from './page.js';

/** A button stays with its note, so a click reaches that note even if the list has just moved. */
let buttonsByKey = new Map();
const notesByButton = new WeakMap();

/** Shows the result of `Notebook.list()`. */
export function showList(notes, isOpen) {
  const oldButtons = buttonsByKey;
  buttonsByKey = new Map();
  for (const versions of notes) {
    for (const [index, note] of versions.entries()) {
      const key = `${index} ${note._id}`;
      const button = oldButtons.get(key) ?? document.createElement('button');
      const label = (versions.length > 1 ? 'Conflict: ' : '') + titleOf(note);
      if (button.textContent !== label) button.textContent = label;
      button.ariaCurrent = String(isOpen(note));
      buttonsByKey.set(key, button);
      notesByButton.set(button, note);
    }
  }
  for (const [key, button] of oldButtons) if (!buttonsByKey.has(key)) button.remove();

  // Buttons that are in place are left alone, because moving one drops its focus.
  let next = element('list').firstChild;
  for (const button of buttonsByKey.values()) {
    if (button === next) next = next.nextSibling;
    else element('list').insertBefore(button, next);
  }
}

export function onNoteChosen(action) {
  // There is no `click` if the list moves before the mouse button is released.
  for (const eventName of ['mousedown', 'click']) {
    element('list').addEventListener(eventName, (event) => {
      const note = notesByButton.get(event.target);
      if (note) runAction(event, () => action(note));
    });
  }
}
