/**
 * One random history of a group. Like a cluster, it fetches what a refused command needs and
 * repeats the command. Some commands arrive late or twice, and some in an older format.
 */
import { groupOf } from '../../../src/base/context-id.ts';
import type { Command, Reply } from '../../../src/contexts/index.ts';
import { Dice } from '../../providers/simulation/dice.ts';
import { put } from '../../support/contexts-fixture.ts';
import { restoreMessagesOf } from './archive-commands.ts';
import { draftsOf } from './call-commands.ts';
import { attachOf } from './client-commands.ts';
import { firstFormatOf, MAKERS, statesOf, TYPES } from './commands.ts';
import { FILES } from './contents.ts';
import { takeBackup } from './copy-commands.ts';
import type { Flood } from './floods.ts';
import { LAST_FORMAT, released } from './release.ts';
import { GROUP, ReleaseError, Replicas, show } from './replicas.ts';
import { Archive, type Habits, type Scene, type Type } from './scene.ts';

const IDS = Array.from({ length: 2000 }, (_, i) => `c${i}`).filter((id) => groupOf(id) === GROUP);
const WITH_ORIGIN = new Set<Type>([
  'put',
  'append',
  'edit',
  'patch_message',
  'compact',
  'copy',
  'repeat_history',
  'draft_open',
  'draft_finish',
  'model_call',
  'call_begin',
  'call_end',
]);
const RARE_STATES = new Set([
  'expired',
  'being copied',
  'being restored',
  'restored with skipped versions',
  'cooling',
  'cold',
  'lost messages',
]);
const DAY_MS = 86_400_000;

/** Counts of what the histories have reached. */
export class Tally {
  entries = 0;
  acceptedEntries = 0;
  /** Commands that were accepted, and wrote rows. */
  readonly effective = new Set<Type>();
  /** Each is `TYPE in STATE`. */
  readonly tried = new Set<string>();
  /** Commands at which the release throws. */
  readonly thrown: string[] = [];
}

interface Proposal {
  readonly command: Command;
  readonly format: number;
}

export class History {
  readonly #dice: Dice;
  readonly #contexts: string[];
  /** The format of the cluster. */
  #format: number;
  #nowMs = 1_700_000_000_000;
  readonly #name: string;
  readonly #tally: Tally;
  readonly #replicas: Replicas;
  readonly #archive = new Archive();
  readonly #habits: Habits;
  /** Factors on the weights of the commands. */
  readonly #liking: ReadonlyMap<Type, number>;
  /** How likely a step raises the format. */
  readonly #rise: number;
  /** Share of the commands that may have an older format than the cluster. */
  readonly #olderShare: number;
  readonly #earlier: Proposal[] = [];

  constructor(seed: number, { name, tally }: { name: string; tally: Tally }) {
    const dice = (this.#dice = new Dice(seed));
    this.#name = name;
    this.#tally = tally;
    const tenant = dice.pick(['', '', 'acme']);
    this.#contexts = ['c', ...IDS.slice(0, 2)].map((id) => released.storedId(tenant, id));
    this.#replicas = new Replicas(dice, this.#contexts);
    this.#format = dice.pick([dice.between(1, LAST_FORMAT), dice.between(7, 11), LAST_FORMAT]);
    this.#rise = dice.pick([0, 0.01, 0.03]);
    this.#olderShare = dice.pick([0, 0.05, 0.05, 0.4]);
    this.#liking = new Map(TYPES.map((type) => [type, dice.pick([0.2, 1, 1, 3])]));
    this.#habits = {
      people: dice.pick([
        [''],
        ['ada'],
        ['', 'ada'],
        ['', '', '', '', 'ada', 'bob'],
        ['ada', 'bob'],
        ['', '', 'ada', 'bob', 'cy'],
      ]),
      ids: dice.pick([0, 0, 0.5, 1]),
      tools: dice.pick([0, 0.3, 0.8]),
      files: dice.pick([0, 0, 0.15]),
      tailKeep: dice.pick([0, 0, 3, 1000]),
    };
  }

  #scene(context: string, format = this.#format): Scene {
    const dice = this.#dice;
    const nowMs = this.#nowMs;
    const { rows } = this.#replicas;
    return {
      dice,
      habits: this.#habits,
      archive: this.#archive,
      rows,
      rowsOf: (id) => this.#replicas.rowsOf(id),
      contexts: this.#contexts,
      context,
      header: rows.header(context) ?? released.newHeader(nowMs),
      config: rows.config(context) ?? released.DEFAULT_CONFIG,
      person: this.#format >= 9 ? dice.pick(this.#habits.people) : '',
      nowMs,
      format,
    };
  }

  /** Ends early if the release throws. */
  async play(steps: number): Promise<void> {
    try {
      for (let step = 0; step < steps; step++) await this.#step();
    } catch (error) {
      if (!(error instanceof ReleaseError)) throw error;
    }
  }

  /** Applies the commands of a flood, and tries all commands on its result. */
  async flood({ commands }: Flood, format: number): Promise<void> {
    const context = (this.#contexts[0] = 'c');
    this.#format = format;
    for (const command of commands(() => this.#scene(context))) {
      this.#nowMs += 400;
      await this.#propose(command);
    }
    for (let round = 0; round < 4; round++) this.#probe(this.#scene(context), 1);
  }

  async #step(): Promise<void> {
    const dice = this.#dice;
    const contexts = this.#contexts;
    if (dice.chance(this.#rise))
      this.#format = Math.min(LAST_FORMAT, this.#format + dice.pick([1, 1, 3]));
    this.#nowMs += dice.chance(0.04) ? dice.pick([70_000, 4e6, 3 * DAY_MS]) : dice.between(0, 900);
    const context = dice.pick(dice.chance(0.5) ? contexts.slice(0, 1) : contexts);
    const scene = this.#scene(context);
    if (dice.chance(0.03)) takeBackup(scene);
    this.#probe(scene, this.#probedShare(scene));
    if (dice.chance(0.04) && this.#earlier.length > 0)
      await this.#send(dice.pick(this.#earlier.slice(-12)));
    else if (dice.chance(0.012) && this.#format >= 8) await this.#cool(context);
    else if (dice.chance(0.004)) await this.#bury(context);
    else if (dice.chance(0.02) && this.#isSpent(scene)) this.#replace(context);
    else await this.#run(this.#chooseType(scene), context);
  }

  /** Makes a command of this type, and sends it now or later. */
  async #run(type: Type, context: string): Promise<void> {
    const dice = this.#dice;
    const proposal = this.#proposalOf(type, context);
    // A late `purge_done` could end a later purge, whose rows are still there.
    const mayBeLate = proposal.command.type !== 'purge_done';
    if (mayBeLate) this.#earlier.push(proposal);
    if (mayBeLate && dice.chance(0.03)) return;
    await this.#propose(proposal.command, proposal.format);
    // Its answer was lost.
    if (dice.chance(0.03)) await this.#send(proposal);
  }

  #proposalOf(type: Type, context: string): Proposal {
    const dice = this.#dice;
    const older = dice.between(Math.min(firstFormatOf(type), this.#format), this.#format);
    const format = dice.chance(this.#olderShare) ? older : this.#format;
    const scene = this.#scene(context, format);
    return { command: this.#withRequest(scene, MAKERS[type](scene)), format };
  }

  /** Sends a command, and again after fetching what it needs. */
  async #propose(command: Command, format = this.#format): Promise<Reply> {
    let reply = await this.#send({ command, format });
    for (let attempt = 0; attempt < 4 && !reply.ok && this.#dice.chance(0.85); attempt++) {
      const remedies = this.#remediesOf(this.#scene(command.context), reply);
      if (remedies.length === 0) break;
      for (const remedy of remedies) await this.#send({ command: remedy, format: this.#format });
      reply = await this.#send({ command, format });
    }
    return reply;
  }

  /** Ends the work on a context, and begins to move it to the archive. */
  async #cool(context: string): Promise<void> {
    for (let round = 0; round < 2; round++) {
      this.#nowMs += 70_000;
      const { open, ended } = draftsOf(this.#scene(context));
      for (const draft of [...open, ...ended])
        await this.#propose({ type: 'draft_end', context, draft, reason: 'expired' });
    }
    const erasure: Type[] = this.#scene(context).header.erasing ? ['erase_rows', 'erase_done'] : [];
    const acks: Type[] = this.#format >= 9 ? ['archive_ack', 'archive_trim'] : ['ack_archived'];
    for (const type of [...erasure, ...acks, 'cool_begin'] as const) await this.#run(type, context);
  }

  /** Takes a context through all stages of a purge or an expiry. */
  async #bury(context: string): Promise<void> {
    if (this.#format >= 8 && this.#dice.chance(0.5)) {
      await this.#propose({ ...put({ ttlSeconds: 5 }), context });
      this.#nowMs += DAY_MS;
      for (const type of ['expire', 'purge_defer'] as const) await this.#run(type, context);
    }
    const stages = ['own_id', 'purge', 'purge_step', 'purge_done', 'purge', 'forget'] as const;
    for (const type of stages.filter((each) => firstFormatOf(each) <= this.#format)) {
      if (type === 'forget') this.#nowMs += 3 * DAY_MS;
      await this.#run(type, context);
    }
  }

  /** Compares commands without applying them, so that a rare state meets many before it ends. */
  #probe(scene: Scene, share: number): void {
    const states = statesOf(scene).map(([name]) => name);
    for (const type of this.#knownTypes().filter(() => this.#dice.chance(share))) {
      const proposal = this.#proposalOf(type, scene.context);
      try {
        this.#replicas.probe(this.#encode(proposal));
      } catch (error) {
        this.#report(error, proposal, states);
      }
      for (const state of states) this.#tally.tried.add(`${type} in ${state}`);
    }
  }

  #probedShare(scene: Scene): number {
    return statesOf(scene).some(([state]) => RARE_STATES.has(state)) ? 0.08 : 0.01;
  }

  #knownTypes(): Type[] {
    return TYPES.filter((type) => firstFormatOf(type) <= this.#format);
  }

  #remediesOf(scene: Scene, reply: Reply): Command[] {
    if (reply.ok) return [];
    if (reply.code === 'image_needed') return [MAKERS.thaw(scene)];
    if (reply.code === 'attachment_missing') return FILES.map((file) => attachOf(scene, file));
    if (reply.code !== 'rows_needed' || reply.isLost === true) return [];
    const isPostponed = reply.isOptional === true && this.#dice.chance(0.3);
    return [restoreMessagesOf(scene, isPostponed ? [] : reply.ranges)];
  }

  /** Mostly a command that is usual in the context's state, else any. */
  #chooseType(scene: Scene): Type {
    const dice = this.#dice;
    const known = this.#knownTypes();
    const states = statesOf(scene);
    const isActive = states.some(([name]) => name === 'active');
    if (dice.chance(isActive ? 0.15 : 0.3)) return dice.pick(known);
    const weightOf = (type: Type): number =>
      states.reduce((sum, [, { usual }]) => sum + (usual[type] ?? 0), 0) *
      (this.#liking.get(type) ?? 1);
    return dice.pick(known.flatMap((type) => Array<Type>(Math.ceil(weightOf(type))).fill(type)));
  }

  /** Whether the context may never be active again. */
  #isSpent({ header }: Scene): boolean {
    return header.status !== 'active' || header.lost !== undefined || this.#dice.chance(0.1);
  }

  #replace(context: string): void {
    const tenant = released.tenantOf(context);
    const unused = IDS.map((id) => released.storedId(tenant, id)).find(
      (id) => !this.#contexts.includes(id) && this.#replicas.rows.header(id) === undefined,
    );
    this.#contexts[this.#contexts.indexOf(context)] = unused ?? context;
  }

  /** Adds the origin and the incarnation. */
  #withRequest({ dice, person, nowMs, header }: Scene, command: Command): Command {
    const hasOrigin =
      this.#format >= 9 && WITH_ORIGIN.has(command.type as Type) && dice.chance(0.95);
    const beganAt = dice.chance(0.05) ? nowMs - DAY_MS : nowMs;
    const incarnation = dice.chance(0.9) ? released.incarnationOf(header) : 1;
    return {
      ...(dice.chance(0.1) && { incarnation }),
      ...command,
      ...(dice.chance(0.002) && { context: 'x'.repeat(257) }),
      ...(hasOrigin && { origin: { person, beganAt } }),
    };
  }

  #encode({ command, format }: Proposal): Uint8Array {
    const data = released.encodeCommand(command, format);
    // The clock of a new leader may be wrong.
    released.setStamp(
      data,
      this.#dice.chance(0.02) ? this.#dice.pick([this.#nowMs - 5000, 9e15]) : this.#nowMs,
    );
    return data;
  }

  /** Throws a difference together with its command. An error of the release is only counted. */
  #report(cause: unknown, { command, format }: Proposal, states: readonly string[]): void {
    const place = `${this.#name}, entry ${this.#replicas.index}, format ${format}`;
    const facts = [place, `context: ${states.join(', ')}`, `command: ${show(command)}`];
    const text = [...facts, String(cause)].join('\n');
    if (!(cause instanceof ReleaseError)) throw new Error(text, { cause });
    this.#tally.thrown.push(text);
  }

  async #send(proposal: Proposal): Promise<Reply> {
    const { command } = proposal;
    const tally = this.#tally;
    const states = statesOf(this.#scene(command.context)).map(([name]) => name);
    const { reply, writes } = await this.#replicas.apply(this.#encode(proposal)).catch((error) => {
      this.#report(error, proposal, states);
      throw error;
    });
    for (const { table, context, key, value } of writes) {
      if (table === 'message' && value !== null)
        this.#archive.messagesOf(context).set(Number(key), value);
    }
    tally.entries++;
    if (reply.ok) tally.acceptedEntries++;
    if (reply.ok && writes.length > 0) tally.effective.add(command.type as Type);
    for (const state of states) tally.tried.add(`${command.type} in ${state}`);
    return reply;
  }
}
