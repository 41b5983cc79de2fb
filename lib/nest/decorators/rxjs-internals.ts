// What this package knows about RxJS beyond its public API. PRIVATE-APIS.md gives the reasons, and the effect if RxJS
// changes it.
import type { Observable } from 'rxjs';

/** Returns the Observable to which `pipe()` has applied its operators, or else the argument. */
export function originOf(observable: Observable<unknown>): Observable<unknown> {
  const { source } = observable as { readonly source?: Observable<unknown> };
  return source === undefined ? observable : originOf(source);
}
