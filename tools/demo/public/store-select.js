import { byId } from './dom.js';

/**
 * Calls `open` with the store that the visitor has chosen. A key changes the value of a closed list at once, so that
 * choice needs Enter: opening a store stops the run and discards the results.
 *
 * @param current returns the name of the open store
 */
export function onStoreChosen(current, open) {
  const select = byId('store');
  const hint = byId('store-hint');
  let isKeyDown = false;

  const confirm = () => {
    hint.hidden = true;
    if (select.value !== current()) open(select.value);
  };
  select.addEventListener('keydown', (event) => {
    isKeyDown = true;
    setTimeout(() => (isKeyDown = false));
    if (event.key !== 'Enter' || hint.hidden) return;
    event.preventDefault();
    confirm();
  });
  select.addEventListener('change', () => {
    if (isKeyDown) hint.hidden = select.value === current();
    else confirm();
  });
  select.addEventListener('blur', () => {
    if (!hint.hidden) select.value = current();
    hint.hidden = true;
  });
}
