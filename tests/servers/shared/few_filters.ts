/** A limiter whose users reach their quota of filters early. The real quota is at least 50,000. */
import { ClientLimiter, FIND_USAGE } from "../../../lib/servers/auth/limiter.ts";
import type { Usage } from "../../../lib/servers/auth/usage.ts";

/** As many filters as all connections of a user may have together. It is more than each is guaranteed. */
export const USER_FILTERS: readonly string[] = Array.from({ length: 20 }, (_, index) => `room${index}`);

/** Limits each user to {@linkcode USER_FILTERS}. */
export class FewFiltersLimiter extends ClientLimiter {
  override [FIND_USAGE](name: string): Usage {
    return Object.defineProperty(super[FIND_USAGE](name), "maxFilters", { value: USER_FILTERS.length });
  }
}
