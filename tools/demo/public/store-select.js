import { byId } from './dom.js';

/**
 * Calls `open` with the store that the visitor has chosen. An arrow key changes the value at once, so a choice by
 * keyboard needs Enter: opening a store stops the run and discards the results.
 *
 * @param current returns the name of the open store
 */
export function onStoreChosen(current, open) {
  const select = byId('store');
  const hint = byId('store-hint');
  let isByKeyboard = false;

  const confirm = () => {
    hint.hidden = true;
    if (select.value !== current()) open(select.value);
  };
  select.addEventListener('keydown', (event) => {
    isByKeyboard = true;
    if (event.key !== 'Enter' || hint.hidden) return;
    event.preventDefault();
    confirm();
  });
  select.addEventListener('pointerdown', () => (isByKeyboard = false));
  select.addEventListener('change', () => {
    if (isByKeyboard) hint.hidden = select.value === current();
    else confirm();
  });
  select.addEventListener('blur', () => {
    isByKeyboard = false;
    if (!hint.hidden) select.value = current();
    hint.hidden = true;
  });
}
