/** Hits and times of recall on real nodes, with LoCoMo (Maharana et al., 2024). */
import { ClusterProcesses } from '../../test/support/processes.ts';
import { flag, operand, optional, toggle, WARMUP, whole } from '../flags.ts';
import { checked, refuse, startProgram } from '../program.ts';
import { measureHits } from '../recall/hits.ts';
import { measureEvidence, measureReads } from '../recall/in-window.ts';
import { readLocomo } from '../recall/locomo.ts';
import { measureTimes } from '../recall/times.ts';

const options = startProgram('recall FILE', {
  file: operand(optional(String, 'locomo10.json')),
  bare: toggle("leaves out speakers' names and photos' captions"),
  time: toggle('measures times instead of hits'),
  window: toggle('measures windows with recall_tokens'),
  nodes: flag(whole, '1', 'nodes of the store'),
  warmup: WARMUP,
});
const file =
  options.file ?? refuse('Name data/locomo10.json of https://github.com/snap-research/locomo.');
const samples = checked(() => readLocomo(file, options.bare));
const cluster = await ClusterProcesses.start(options.nodes);
try {
  const [ofHits, ofTimes] = options.window
    ? [measureEvidence, measureReads]
    : [measureHits, measureTimes];
  const { url } = cluster.node(0);
  await (options.time ? ofTimes(url, samples, options.warmup) : ofHits(url, samples));
} finally {
  await cluster.stop();
}
