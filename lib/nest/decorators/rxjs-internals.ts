// Private APIs of RxJS. See PRIVATE-APIS.md.
import type { Observable } from 'rxjs';

/** Returns the Observable to which `pipe()` has applied its operators, or else the argument. */
export function originOf(observable: Observable<unknown>): Observable<unknown> {
  const { source } = observable as { readonly source?: Observable<unknown> };
  return source === undefined ? observable : originOf(source);
}
