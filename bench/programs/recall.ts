/** Hits and times of recall on real nodes, with LoCoMo (Maharana et al., 2024). */
import { ClusterProcesses } from '../../test/support/processes.ts';
import { flag, operand, optional, toggle, WARMUP, whole } from '../flags.ts';
import { checked, refuse, startProgram } from '../program.ts';
import { measureHits } from '../recall/hits.ts';
import { measureEvidence, measureReads } from '../recall/in-window.ts';
import { readLocomo } from '../recall/locomo.ts';
import { measureAmong, startVectorArchive } from '../recall/meaning.ts';
import { measureTimes } from '../recall/times.ts';

const options = startProgram('recall FILE', {
  file: operand(optional(String, 'locomo10.json')),
  bare: toggle("leaves out speakers' names and photos' captions"),
  time: toggle('measures times instead of hits'),
  window: toggle('measures windows with recall_tokens'),
  embeddings: optional(String, 'URL of a model server, for recall by meaning'),
  model: flag(String, 'all-MiniLM-L6-v2', 'its embedding model'),
  'query-prefix': optional(String, 'text before each question'),
  'passage-prefix': optional(String, 'text before each passage'),
  among: optional(whole, 'measures the time that vectors add, in an archive of so many messages'),
  dimensions: flag(whole, '384', 'of those vectors'),
  nodes: flag(whole, '1', 'nodes of the store'),
  warmup: WARMUP,
});
const file =
  options.file ?? refuse('Name data/locomo10.json of https://github.com/snap-research/locomo.');
const samples = checked(() => readLocomo(file, options.bare));
const { among, dimensions, embeddings } = options;
if (options.time && embeddings !== undefined) refuse('Use --among for times with vectors.');
await (among === undefined ? measure() : measureAmong(samples, { among, dimensions }));

async function measure(): Promise<void> {
  const archive =
    embeddings === undefined ? null : await startVectorArchive(options.model, embeddings);
  const cluster = await ClusterProcesses.start(options.nodes, {
    ...archive?.env,
    FASTPACA_EMBEDDING_QUERY_PREFIX: options['query-prefix'] ?? '',
    FASTPACA_EMBEDDING_PASSAGE_PREFIX: options['passage-prefix'] ?? '',
  });
  try {
    const [ofHits, ofTimes] = options.window
      ? [measureEvidence, measureReads]
      : [measureHits, measureTimes];
    const { url } = cluster.node(0);
    if (options.time) await ofTimes(url, samples, options.warmup);
    else await ofHits(url, samples, async () => archive?.embedded(url));
  } finally {
    await cluster.stop();
    await archive?.postgres.remove();
  }
}
