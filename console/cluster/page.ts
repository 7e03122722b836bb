/** The cluster: its health, its nodes and what can be done with them, its load and its groups. */
import { html } from 'htm/preact';
import { useEffect, useState } from 'preact/hooks';
import { call } from '../api.ts';
import { Charts, type History } from './charts.ts';
import { adviceOf, Events, recentOutage, type Story } from './events.ts';
import { Groups } from './groups.ts';
import { healthOf, isUp, type Cluster, type ClusterNode, type Finding } from './health.ts';
import { JobTable } from './jobs.ts';
import { chip, colorOf } from '../plot.ts';
import { Confirm, numberColumn, numberOf, table, useLoaded, Waiting, type Column, type Html } from '../ui.ts';
import type { Jobs } from 'diagnostics/jobs.ts';
import { isLagging, stateText } from 'diagnostics/lag.ts';
import { bytesOf } from '../../src/base/amounts.ts';

/** An answer has 30 KB, so a cluster is watched closely only while something is wrong or moves. */
const CALM_MS = 5000;
const WATCHED_MS = 2000;
/** Nodes sample as often. */
const HISTORY_MS = 10_000;

export function ClusterPage(): Html {
  const [everyMs, setEveryMs] = useState(WATCHED_MS);
  const loaded = useLoaded((signal) => call<Cluster>('/cluster', { signal }), [everyMs], everyMs);
  const history = useLoaded((signal) => call<History>('/cluster/history', { signal }), [], HISTORY_MS);
  const story = useLoaded((signal) => call<Story>('/cluster/events', { signal }), [], WATCHED_MS);
  const jobs = useLoaded((signal) => call<Jobs>('/cluster/jobs', { signal }), [], WATCHED_MS);
  const { data } = loaded;
  const reload = (): void => {
    loaded.reload();
    story.reload();
  };
  // Advice from an earlier answer may be wrong by now.
  const advice = story.data === null || story.error !== null ? [] : [...adviceOf(story.data), ...recentOutage(story.data)];
  const findings = data === null || data.cluster_id === null ? [] : healthOf(data, jobs.data);
  const isCalm = findings.length === 1 && findings[0]?.level === 'good' && story.data?.events.some(({ until }) => until === null) !== true;
  useEffect(() => setEveryMs(isCalm ? CALM_MS : WATCHED_MS), [isCalm]);
  return html`<h1>Cluster</h1>
    <${Waiting} ...${loaded} />
    ${data === null ? null : data.cluster_id === null ? html`<${Founding} />` : html`
      ${loaded.error === null ? html`<${Health} findings=${[...findings, ...advice]} />` : html`<p class="quiet">This is the last answer of the node.</p>`}
      <${Nodes} cluster=${data} story=${story.data} reload=${reload} />
      <${JobTable} loaded=${jobs} />
      <${Events} loaded=${story} />
      <${Charts} nodes=${data.nodes} events=${story.data?.events ?? []} loaded=${history} />
      ${data.nodes.length === 1 ? null : html`<${Groups} cluster=${data} reload=${reload} />`}`}`;
}

/** A node that belongs to no cluster yet says why. */
function Founding(): Html {
  const { data } = useLoaded<{ reason?: string }>(async (signal) => (await fetch(new URL('../health/ready', document.baseURI), { signal })).json(), [], WATCHED_MS);
  return html`<${Health} findings=${[{ level: 'warn', text: 'This node belongs to no cluster yet.', remedy: data?.reason ?? '' }]} />`;
}

function Health({ findings }: { readonly findings: readonly Finding[] }): Html {
  return html`<ul class="health">${findings.map(({ level, text, remedy }) => html`<li key=${text.replaceAll(/\d/g, '')} class=${level}><strong>${text}</strong>${remedy === undefined ? null : html` <span>${remedy}</span>`}</li>`)}</ul>`;
}

/** A call that changes the cluster, with the question before it. */
interface Action {
  readonly name: string;
  readonly title: string;
  readonly effect: string;
  readonly method: 'POST' | 'DELETE';
  readonly path: string;
}

/** `isSpare`: the other nodes can take its replicas. Else a drain or removal is refused. */
function actionsOf(node: ClusterNode, isSpare: boolean): Action[] {
  const { id, state, leaders, groups } = node;
  const path = `/cluster/nodes/${encodeURIComponent(id)}`;
  const drain: Action = {
    name: 'Drain',
    title: `Drain ${id}?`,
    effect: `Other nodes take over its ${numberOf(leaders)} leaderships at once, and its ${numberOf(groups)} replicas one after another. The cluster serves all the time. You can cancel it.`,
    method: 'POST',
    path: `${path}/drain`,
  };
  const undrain: Action = { name: 'Cancel drain', title: `Use ${id} again?`, effect: 'Replicas and leaderships move back to it.', method: 'DELETE', path: `${path}/drain` };
  const remove: Action = {
    name: 'Remove',
    title: `Remove ${id} for good?`,
    effect: `Stop the node afterwards. If it starts again, it joins as a new member with an empty store.${groups > 0 ? ` Its ${numberOf(groups)} replicas are rebuilt on other nodes, if there are enough.` : ''}`,
    method: 'DELETE',
    path,
  };
  const removal = isSpare ? [remove] : [];
  switch (state) {
    case 'active':
      return isSpare ? [drain] : [];
    case 'draining':
      return isUp(node) ? [undrain] : [undrain, ...removal];
    case 'drained':
      return [undrain, ...removal];
    case 'unreachable':
      return removal;
    case 'removed':
      return [];
  }
}

const STATE_LEVELS = { active: 'good', draining: 'warn', drained: 'quiet', removed: 'quiet', unreachable: 'bad' } as const;

function Nodes({ cluster: { nodes, groups, coordinator }, story, reload }: { readonly cluster: Cluster; readonly story: Story | null; readonly reload: () => void }): Html {
  const [asked, setAsked] = useState<Action | null>(null);
  const hasZones = nodes.some(({ zone }) => zone !== null);
  // A drain or removal is a write to the topology group, which is the last.
  const isSpare = (id: string): boolean => groups.at(-1)?.leader !== null && story?.nodes.find((node) => node.id === id)?.spare === true;
  const isTight = nodes.length > 1 && story !== null && !story.nodes.some(({ id, spare }) => spare && nodes.find((node) => node.id === id)?.state === 'active');
  const run = async ({ method, path }: Action): Promise<void> => {
    await call(path, { method });
    reload();
  };
  const columns: Column<ClusterNode>[] = [
    { title: 'Node', cell: (node) => html`<span>${chip(colorOf(nodes.indexOf(node)))} <strong>${node.id}</strong> <span class="quiet">${node.address}${node.id === coordinator ? ', coordinator' : ''}</span></span>` },
    { title: 'Zone', cell: ({ zone }) => zone ?? '–' },
    { title: 'Version', cell: ({ version }) => version ?? '–' },
    { title: 'State', cell: (node) => html`<span class=${isLagging(node) ? 'warn' : STATE_LEVELS[node.state]} title=${node.reason}>${stateText(node)}</span>` },
    numberColumn('Leads', (node) => node.leaders),
    numberColumn('Replicas', (node) => node.groups),
    { title: 'Hot', kind: 'number', cell: ({ contexts }) => (contexts ? numberOf(contexts.hot) : '–') },
    { title: 'Cold', kind: 'number', cell: ({ contexts }) => (contexts ? numberOf(contexts.cold) : '–') },
    { title: 'Data', kind: 'number', cell: ({ disk }) => (disk === null ? '–' : bytesOf(disk.used_bytes)) },
    { title: 'Free disk', kind: 'number', cell: ({ disk }) => (disk === null ? '–' : bytesOf(disk.free_bytes)) },
    { title: 'Actions', kind: 'number', cell: (node) => html`<span class="row-actions">${actionsOf(node, isSpare(node.id)).map((action) => html`<button class="link" aria-label=${`${action.name} ${node.id}`} onClick=${() => setAsked(action)}>${action.name}</button>`)}</span>` },
  ];
  const isShown = ({ title }: Column<ClusterNode>): boolean => (title === 'Zone' ? hasZones : title !== 'Actions' || nodes.some((node) => nodes.length > 1 && actionsOf(node, isSpare(node.id)).length > 0));
  return html`<section>
    <h2>Nodes</h2>
    ${table(columns.filter(isShown), nodes)}
    <p class="quiet">Hot conversations are on the node's disk. Only the archive has the content of cold ones.</p>
    ${isTight ? html`<p class="quiet">To drain or remove a node, first add another that can take its replicas. A restart needs no drain.</p>` : null}
    ${asked === null ? null : html`<${Confirm} title=${asked.title} action=${asked.name} run=${() => run(asked)} close=${() => setAsked(null)}><p>${asked.effect}</p><//>`}
  </section>`;
}
