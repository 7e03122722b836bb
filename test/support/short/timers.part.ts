/** The short tests that mock timers, which would break those that other files leave behind. */
import { runTogether } from './together.ts';

await runTogether('*', { withMockedTimers: true });
