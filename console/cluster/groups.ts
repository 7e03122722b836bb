/** The groups of a cluster, coloured by leader, and the replicas of the selected one. */
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { call } from '../api.ts';
import { liveReplicas, REPLICAS, type Cluster, type Group } from './health.ts';
import { chip, colorOf } from '../plot.ts';
import { Confirm, type Html } from '../ui.ts';

/** Holds the members of the cluster; the others hold conversations. */
const TOPOLOGY_GROUP = 256;

export function Groups({ cluster, reload }: { readonly cluster: Cluster; readonly reload: () => void }): Html {
  const { nodes, groups } = cluster;
  const [selected, setSelected] = useState<number | null>(null);
  const wanted = Math.min(REPLICAS, nodes.length);
  const isHollow = (group: Group): boolean => group.leader !== null && liveReplicas(cluster, group) < wanted;
  const marks = [groups.some(({ leader }) => leader === null) ? ', crossed out if none does' : '', groups.some(isHollow) ? `, hollow with fewer than ${wanted} replicas` : ''];
  const group = groups.find(({ id }) => id === selected);
  return html`<section>
    <h2>Groups</h2>
    <p class="quiet">Conversations are spread over ${groups.length - 1} groups. Each has the colour of the node that leads it${marks}.</p>
    <div class="groups" role="radiogroup" aria-label="Groups">${groups.map((one) => {
      const text = `${nameOf(one.id)}: ${one.leader === null ? 'no leader' : `led by ${one.leader}`}`;
      const color = one.leader === null ? 'var(--bad)' : colorOf(nodes.findIndex(({ id }) => id === one.leader));
      const cell = html`<input key=${one.id} type="radio" name="group" class=${one.leader === null ? 'leaderless' : isHollow(one) ? 'hollow' : ''} aria-label=${text} title=${text} checked=${one.id === selected} onChange=${() => setSelected(one.id)} style=${{ color }} />`;
      return one.id === TOPOLOGY_GROUP ? html`${cell}<span class="quiet" aria-hidden="true">Topology</span>` : cell;
    })}</div>
    ${group === undefined ? html`<p class="quiet">Select a group to see its replicas, or to give it another leader.</p>` : html`<${Replicas} key=${group.id} cluster=${cluster} group=${group} reload=${reload} />`}
    <details><summary>As text</summary><dl class="pairs">${[...nodes.map(({ id }) => id), null].map((leader) => {
      const led = groups.filter((one) => one.leader === leader).map(({ id }) => id);
      return led.length === 0 ? null : html`<dt>${leader ?? 'No leader'}</dt><dd>${rangesOf(led)}</dd>`;
    })}</dl></details>
  </section>`;
}

function Replicas({ cluster: { nodes }, group: { id, leader, replicas }, reload }: { readonly cluster: Cluster; readonly group: Group; readonly reload: () => void }): Html {
  const [target, setTarget] = useState<string | null>(null);
  const run = async (): Promise<void> => {
    await call(`/cluster/groups/${id}/transfer`, { method: 'POST', body: { to: target } });
    reload();
  };
  return html`<div class="replicas" role="status">
    <strong>${nameOf(id)}</strong>
    <ul>${replicas.map((name) => html`<li key=${name}>
      ${chip(colorOf(nodes.findIndex((node) => node.id === name)))} ${name}
      ${name === leader ? html`<span class="quiet">leader</span>` : nodes.find((node) => node.id === name)?.state === 'active' ? html`<button class="link" aria-label=${`Make leader: ${name}`} onClick=${() => setTarget(name)}>Make leader</button>` : html`<span class="bad">${nodes.find((node) => node.id === name)?.state}</span>`}
    </li>`)}</ul>
    ${target === null ? null : html`<${Confirm} title=${`Make ${target} the leader of group ${id}?`} action="Transfer" run=${run} close=${() => setTarget(null)}><p>Writes to the group wait for a few milliseconds. ${target} then stays its leader while it is up.</p><//>`}
  </div>`;
}

function nameOf(group: number): string {
  return group === TOPOLOGY_GROUP ? `Group ${group}, the topology` : `Group ${group}`;
}

/** 0 to 3 and 7 are "0–3, 7". */
function rangesOf(sorted: readonly number[]): string {
  const starts = sorted.filter((id, i) => sorted[i - 1] !== id - 1);
  const ends = sorted.filter((id, i) => sorted[i + 1] !== id + 1);
  return starts.map((start, i) => (start === ends[i] ? start : `${start}–${ends[i]}`)).join(', ');
}
