/** Generated programs, with all rounds. */
import './gateway-history.test.ts';
