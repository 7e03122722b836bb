/** Summaries under random edits, with all rounds. */
import './summary-state.test.ts';
