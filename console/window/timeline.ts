/** Slider through the versions of a context. Its track shows which messages the window held, and where it was cut. */
import type { Skipped } from 'diagnostics/compactions.ts';
import { html } from 'htm/preact';
import { numberOf, valueOf, type Html } from '../ui.ts';
import { stepOf, versionAt } from './version-scale.ts';

/** Messages that were added at these versions, both included. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

export interface TimelineProps {
  readonly version: number;
  readonly latest: number;
  readonly spans: readonly Span[];
  /** Versions of the compactions. */
  readonly cuts: readonly number[];
  readonly skipped: readonly Skipped[];
  readonly onMove: (version: number) => void;
}

/** Units of the drawing, which stretches over the width of the page. */
const WIDTH = 1000;
/** More marks of cuts would touch each other. */
const MARKS_MAX = 100;

export function Timeline({ version, latest, spans, cuts, skipped, onMove }: TimelineProps): Html {
  const steps = stepOf(latest, skipped);
  const at = (one: number): number => Math.round((WIDTH * 10 * stepOf(one, skipped)) / Math.max(1, steps)) / 10;
  const marks = cuts.length > MARKS_MAX ? [] : cuts.map((one) => `M${at(one)} 20v6`);
  const before = cuts.findLast((one) => one < version);
  const after = cuts.find((one) => one > version);
  const moveTo = (step: number): void => onMove(versionAt(Math.min(steps, Math.max(0, step)), skipped));
  const move = (event: Event): void => {
    const typed = Math.round(Number(valueOf(event)));
    // The field's arrow up leads across skipped versions.
    moveTo(typed === version + 1 ? stepOf(version, skipped) + 1 : stepOf(typed, skipped));
  };
  return html`<section class="timeline" aria-label="Versions">
    <div class="track">
      <svg viewBox="0 0 ${WIDTH} 26" preserveAspectRatio="none" aria-hidden="true">
        <rect class="log" x="0" y="6" width=${WIDTH} height="12" />
        <rect class="past" x="0" y="6" width=${at(version)} height="12" />
        ${spans.map(({ from, to }) => html`<rect key=${from} x=${at(from - 1)} y="6" width=${Math.max(1, at(to) - at(from - 1))} height="12" />`)}
        <path class="cut" d=${marks.join('')} />
      </svg>
      <input type="range" min="0" max=${steps} value=${stepOf(version, skipped)} aria-label="Version" aria-valuetext="Version ${numberOf(version)} of ${numberOf(latest)}" onInput=${(event: Event) => moveTo(Number(valueOf(event)))} />
    </div>
    <p class="legend"><span>in the window</span><span class="past">left out</span><span class="log">added later</span>${marks.length === 0 ? null : html`Ticks mark cuts, which remove old messages, and refills, which return them.`}</p>
    <div class="steps">
      <label>Version <input type="number" min="0" max=${latest} value=${version} onChange=${move} /> of ${numberOf(latest)} <span class="quiet">(each message or change makes one)</span></label>
      ${cuts.length === 0 ? null : html`
        <button class="link" disabled=${before === undefined} onClick=${() => onMove(before ?? 0)}>Previous cut</button>
        <button class="link" disabled=${after === undefined} onClick=${() => onMove(after ?? latest)}>Next cut</button>`}
      <button class="link" disabled=${version === latest} onClick=${() => onMove(latest)}>Newest</button>
    </div>
  </section>`;
}
