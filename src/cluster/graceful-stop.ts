/**
 * Drains a stopping node: leaderships are handed over, clients leave, requests end. The whole stop must end within STOP_MS
 * (lifecycle.ts).
 */

const POLL_MS = 20;
/** New connections are still accepted for this time, so that load balancers and clients can leave first. */
const NOTICE_MS = 1000;
const HANDOVER_MS = 3000;
/** From the beginning of the stop. Requests without an answer by then get 503 with their outcome. */
const REQUESTS_MS = 6000;
/** Time for these last answers. */
const LAST_ANSWERS_MS = 250;

interface StoppingNode {
  /** No other node can take over. */
  readonly isAlone: boolean;
  /** Sets readiness off, and announces the close in every answer. */
  readonly announce: () => void;
  /** Begins to hand over every leadership; returns how many are still held. */
  readonly handOver: () => number;
  /** Stops listening, and closes each connection once it carries no request. */
  readonly closeListener: () => void;
  /** Resolves once the answers of models are stored. That time counts towards no limit here. */
  readonly finishAnswers: () => Promise<void>;
  /** True while a client waits for an answer of this node, or another node for one that this one leads to. */
  readonly isBusy: () => boolean;
  /** Every call that still waits is answered now. */
  readonly answerWaiting: () => void;
}

/** Resolves when all requests are answered, within REQUESTS_MS and LAST_ANSWERS_MS. */
export async function stopServing(node: StoppingNode): Promise<void> {
  let started = performance.now();
  const past = (ms: number) => performance.now() - started >= ms;
  node.announce();
  // Repeated: a link that breaks meanwhile may make this node a leader again.
  await repeat(() => {
    const led = node.handOver();
    return past(HANDOVER_MS) || (led === 0 && (node.isAlone || past(NOTICE_MS)));
  });
  node.closeListener();
  const spent = performance.now() - started;
  await node.finishAnswers();
  started = performance.now() - spent;
  await repeat(() => {
    node.handOver();
    return !node.isBusy() || past(REQUESTS_MS);
  });
  node.answerWaiting();
  const answered = performance.now();
  await repeat(() => !node.isBusy() || performance.now() - answered >= LAST_ANSWERS_MS);
}

/** Resolves when no leadership is left here, or after HANDOVER_MS. */
export async function handOverAll(handOver: () => number): Promise<void> {
  const started = performance.now();
  await repeat(() => handOver() === 0 || performance.now() - started >= HANDOVER_MS);
}

/** Runs `step` until it returns true. */
async function repeat(step: () => boolean): Promise<void> {
  while (!step()) await new Promise((resolve) => setTimeout(resolve, POLL_MS));
}
