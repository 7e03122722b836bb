/**
 * Recall on real nodes, with locomo10.json of LoCoMo (Maharana et al., 2024):
 *
 *   npm run bench -- recall FILE [--bare]                 share of questions with a hit
 *   npm run bench -- recall FILE --time [--nodes 3]       time of a call, and appends beside calls
 *   npm run bench -- recall FILE --window [--time]        the same of windows with recall_tokens
 */
import { parseArgs } from 'node:util';
import { ClusterProcesses } from '../test/support/processes.ts';
import { measureHits } from './recall/hits.ts';
import { measureEvidence, measureReads } from './recall/in-window.ts';
import { readLocomo } from './recall/locomo.ts';
import { measureTimes } from './recall/times.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    bare: { type: 'boolean', default: false },
    time: { type: 'boolean', default: false },
    window: { type: 'boolean', default: false },
    nodes: { type: 'string', default: '1' },
  },
});
const [file] = positionals;
if (file === undefined) {
  console.error('Name data/locomo10.json of https://github.com/snap-research/locomo.');
  process.exit(2);
}
const samples = readLocomo(file, values.bare);
const cluster = await ClusterProcesses.start(Number(values.nodes));
try {
  const [ofHits, ofTimes] = values.window
    ? [measureEvidence, measureReads]
    : [measureHits, measureTimes];
  await (values.time ? ofTimes : ofHits)(cluster.node(0).url, samples);
} finally {
  await cluster.stop();
}
