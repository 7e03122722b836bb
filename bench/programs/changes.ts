/** The feed of changes on three nodes: delivery to open readers, and pages in large stores. Linux only. */
import { measureDelivery } from '../changes/delivery.ts';
import { measurePages } from '../changes/pages.ts';
import { flag, positive, someOf, WARMUP, whole } from '../flags.ts';
import { startProgram } from '../program.ts';
import { SIZES } from '../year/stores.ts';

const options = startProgram('changes', {
  only: someOf(['delivery', 'pages'], 'parts to run'),
  readers: flag(whole, '1000', 'delivery: people, each with one conversation and one reader'),
  rate: flag(whole, '200', 'delivery: appends a second'),
  seconds: flag(positive, '15', 'delivery: length of each load'),
  warmup: WARMUP,
  contexts: SIZES,
  rounds: flag(whole, '100', 'pages: measured reads of each kind in each store'),
});

if (options.only.includes('delivery')) await measureDelivery(options);
if (options.only.includes('pages')) await measurePages(options.contexts, options.rounds);
