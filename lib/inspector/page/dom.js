export const byId = (id) => document.getElementById(id);

export function make(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/** Leaves equal text alone, which keeps the selection, and keeps screen readers from repeating it. */
export function write(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Renders `items` as the children of `parent`. Elements are reused by ID, so that they keep the focus. */
export function showAll(parent, items, { idOf, create, update }) {
  const elements = new Map([...parent.children].map((child) => [child.dataset.id, child]));
  const wanted = items.map((item) => {
    const id = idOf(item);
    const element = elements.get(id) ?? create(item);
    element.dataset.id = id;
    elements.delete(id);
    update(element, item);
    return element;
  });
  for (const element of elements.values()) element.remove();
  wanted.forEach((element, index) => {
    // A move would drop the selection, so the other elements move instead.
    if (element.parentNode === parent && document.getSelection().containsNode(element, true))
      while (parent.children[index] !== element) parent.append(parent.children[index]);
    if (parent.children[index] !== element) parent.insertBefore(element, parent.children[index] ?? null);
  });
}

/** A control that has lost the focus, and its substitute. */
let displaced;

/**
 * Changes the page without dropping the keyboard focus to its body.
 *
 * @param fallbackOf returns the element to focus instead of one that the change has removed, hidden or disabled. One
 *   with `tabindex="-1"` gives the focus back when the control can take it again.
 */
export function keepingFocus(change, fallbackOf) {
  const focused = document.activeElement;
  const wanted = displaced?.substitute === focused ? displaced.control : focused;
  change();
  if (focused === document.body) return;
  const next = [wanted, focused].find(isUsable) ?? fallbackOf(wanted);
  displaced = next !== wanted && next.tabIndex < 0 ? { control: wanted, substitute: next } : undefined;
  if (next !== document.activeElement) next.focus({ preventScroll: true });
}

export const isUsable = (control) => control.checkVisibility() && !control.disabled;
