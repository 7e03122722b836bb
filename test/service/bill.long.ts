/** The sums of generated calls, with all rounds. */
import './bill.test.ts';
