/**
 * Mastra's workflows domain. A run is stored once it waits for someone, as for an approval, so
 * that any server can resume it. Until then it stays in this process: each answer is a run with a
 * copy of the conversation, which would otherwise be written and erased again.
 *
 * Mastra's in-memory store applies every call, also to a copy of a stored run.
 */
import { InMemoryDB, WorkflowsInMemory, type WorkflowRun } from '@mastra/core/storage';
import { safeStringify } from '@mastra/core/utils';
import type { WorkflowRunState } from '@mastra/core/workflows';
import type { Context } from '../../client/context.ts';
import type { ContextInfo } from '../../client/types.ts';
import { erase, nameOf } from '../contexts.ts';
import { KeyedQueue } from '../keyed-queue.ts';
import { ifExists } from '../history.ts';
import type { MastraContexts, Owner } from './mastra-contexts.ts';
import { changeRecord, readRecord } from './mastra-records.ts';

type Runs = WorkflowsInMemory;
type Method = (...args: never[]) => unknown;
type Input<Name extends keyof Runs> = Parameters<Extract<Runs[Name], Method>>[0];
type Call<T> = (runs: Runs) => Promise<T>;
type Run = Omit<WorkflowRun, 'snapshot'> & { snapshot: WorkflowRunState };
type Status = WorkflowRunState['status'];
type RunKey = Pick<Run, 'workflowName' | 'runId'>;

const WAITING: ReadonlySet<unknown> = new Set(['suspended', 'paused']);
/** The cache of statuses is emptied at this size. */
const STATUSES_MAX = 1000;

export class FastpacaRuns extends WorkflowsInMemory {
  readonly #contexts: MastraContexts;
  /** The runs of this process, without the overrides below. */
  readonly #local: Runs;
  /** Local runs that the store did not have at the last read. Their steps make no request. */
  readonly #unstored = new Set<string>();
  /** Mastra asks for a run's status many times in each step, and a snapshot is large. */
  readonly #statuses = new Map<string, { version: number; status: Status | null }>();
  /** No call sees a run on its way from the process to the store. */
  readonly #turns = new KeyedQueue();

  constructor(contexts: MastraContexts) {
    const db = new InMemoryDB();
    super({ db });
    this.#contexts = contexts;
    this.#local = new WorkflowsInMemory({ db });
  }

  /** A request context can refer to the store. Its run must not get the runs of other users. */
  toJSON(): object {
    return {};
  }

  /** Other servers would not see the leases of this process. */
  override supportsRunFencing(): boolean {
    return false;
  }

  override persistWorkflowSnapshot(input: Input<'persistWorkflowSnapshot'>) {
    const call = (runs: Runs) => {
      if (runs === this.#local) this.#unstored.add(nameOfRun(input));
      return runs.persistWorkflowSnapshot(input);
    };
    return this.#change(input, call, input.snapshot.status);
  }

  override updateWorkflowState(input: Input<'updateWorkflowState'>) {
    return this.#change(input, (runs) => runs.updateWorkflowState(input), input.opts.status);
  }

  override updateWorkflowResults(input: Input<'updateWorkflowResults'>) {
    return this.#change(input, (runs) => runs.updateWorkflowResults(input));
  }

  override loadWorkflowSnapshot(input: Input<'loadWorkflowSnapshot'>) {
    return this.#read(input, (runs) => runs.loadWorkflowSnapshot(input));
  }

  override loadWorkflowRunStatus(input: Input<'loadWorkflowRunStatus'>) {
    return this.#inTurn(input, async (context) => {
      const isLocal = this.#unstored.has(nameOfRun(input));
      const info = isLocal ? null : await infoOf(context);
      if (info === null) return this.#local.loadWorkflowRunStatus(input);
      const known = this.#statuses.get(context.id);
      if (known?.version === info.version) return known.status;
      const status = (await readRecord<Run>(context, info))?.snapshot.status ?? null;
      if (this.#statuses.size === STATUSES_MAX) this.#statuses.clear();
      this.#statuses.set(context.id, { version: info.version, status });
      return status;
    });
  }

  override async getWorkflowRunById(input: Input<'getWorkflowRunById'>) {
    const { runId, workflowName } = input;
    const call = (runs: Runs) => runs.getWorkflowRunById(input);
    if (workflowName) return this.#read({ workflowName, runId }, call);
    const prefix = `${(await this.#contexts.of('run', runId)).id}:`;
    const local = await call(this.#local);
    const stored = await call(await inMemory(await this.#contexts.records<Run>(prefix)));
    if (local === null || stored === null) return stored ?? local;
    const isNewer =
      local.workflowName !== stored.workflowName && local.createdAt > stored.createdAt;
    return isNewer ? local : stored;
  }

  override async listWorkflowRuns(input: Input<'listWorkflowRuns'> = {}) {
    const { page, perPage, ...filter } = input;
    if (page !== undefined && page < 0) throw new RangeError('page must be >= 0');
    const { workflowName, resourceId } = filter;
    // Local runs are read first: one that is stored meanwhile is then found twice, not never.
    const local = await this.#local.listWorkflowRuns(filter);
    const fields = workflowName ? { mastra_workflow: await nameOf(workflowName) } : {};
    const prefix = this.#contexts.prefixOf('run');
    const stored = await this.#contexts.records<Run>(prefix, resourceId || undefined, fields);
    const names = new Set(stored.map(nameOfRun));
    const all = [
      ...(await (await inMemory(stored)).listWorkflowRuns(filter)).runs,
      ...local.runs.filter((run) => !names.has(nameOfRun(run))),
    ].sort((a, b) => b.createdAt.getTime() - a.createdAt.getTime());
    if (page === undefined || perPage === undefined) return { runs: all, total: all.length };
    const size = perPage === false ? all.length : perPage;
    return { runs: all.slice(page * size, (page + 1) * size), total: all.length };
  }

  override deleteWorkflowRunById(input: Input<'deleteWorkflowRunById'>): Promise<void> {
    return this.#inTurn(input, async (context) => {
      await this.#local.deleteWorkflowRunById(input);
      this.#unstored.delete(nameOfRun(input));
      if (input.storageVersion !== 2 && (await infoOf(context)) !== null) await erase(context);
    });
  }

  override async dangerouslyClearAll(): Promise<void> {
    await this.#local.dangerouslyClearAll();
    this.#unstored.clear();
    await this.#contexts.clear('run');
  }

  #read<T>(key: RunKey, call: Call<T>): Promise<T> {
    return this.#inTurn(key, async (context) => {
      const info = await infoOf(context);
      const run = info && (await readRecord<Run>(context, info));
      if (run === null) return call(this.#local);
      // Another server may have started a run that this one created.
      this.#unstored.delete(nameOfRun(key));
      return call(await inMemory([run]));
    });
  }

  #change<T>(key: RunKey, call: Call<T>, status?: Status): Promise<T> {
    return this.#inTurn(key, async (context) => {
      const isLocal = this.#unstored.has(nameOfRun(key));
      const changed = isLocal ? null : await changeStored(this.#contexts, context, call);
      if (changed !== null) return changed.result;
      const result = await call(this.#local);
      if (WAITING.has(status)) await this.#store(key, context);
      return result;
    });
  }

  async #store({ workflowName, runId }: RunKey, context: Context): Promise<void> {
    const run = await copyOf(this.#local, { workflowName, runId });
    if (run === null || !WAITING.has(run.snapshot.status)) return;
    const settings = await this.#contexts.runSettings(ownerOf(run));
    const metadata = { mastra_workflow: await nameOf(workflowName), ...settings.metadata };
    const writer = await this.#contexts.asUser(context, ownerOf(run));
    await writer.update({ ...settings, metadata });
    await changeRecord<Run, Run>(
      context,
      () => run,
      async () => writer,
    );
    this.#unstored.delete(nameOfRun(run));
    await this.#local.deleteWorkflowRunById({ workflowName, runId });
  }

  #inTurn<T>(key: RunKey, task: (context: Context) => Promise<T>): Promise<T> {
    return this.#turns.run(nameOfRun(key), async () =>
      task(await this.#contexts.of('run', key.runId, key.workflowName)),
    );
  }
}

function nameOfRun({ workflowName, runId }: RunKey): string {
  return JSON.stringify([workflowName, runId]);
}

/** Null unless the context holds a run. */
async function infoOf(context: Context): Promise<ContextInfo | null> {
  const info = await ifExists(() => context.info(), null);
  return info !== null && info.message_count > 0 ? info : null;
}

/** By compare-and-set, so only one of two approvals resumes a run. Null if none is stored. */
async function changeStored<T>(
  contexts: MastraContexts,
  context: Context,
  call: Call<T>,
): Promise<{ result: T } | null> {
  let changed: { result: T } | null = null;
  const change = async (old: Run | null): Promise<Run | null> => {
    changed = null;
    if (old === null) return null;
    const runs = await inMemory([old]);
    const result = await call(runs);
    changed = { result };
    // Mastra's answers to a call whose condition failed.
    return result === false || result === undefined ? old : copyOf(runs, old);
  };
  await changeRecord(context, change, (run) => contexts.asUser(context, ownerOf(run)));
  return changed;
}

async function inMemory(stored: readonly Run[]): Promise<Runs> {
  const runs = new WorkflowsInMemory({ db: new InMemoryDB() });
  for (const run of stored) await runs.persistWorkflowSnapshot(run);
  return runs;
}

/** The run as JSON, as Mastra's SQL stores keep it. Null for one of its experimental format 2. */
async function copyOf(runs: Runs, { workflowName, runId }: RunKey): Promise<Run | null> {
  const run = await runs.getWorkflowRunById({ workflowName, runId, storageVersion: 1 });
  if (run === null) return null;
  const { resourceId, createdAt, updatedAt } = run;
  const { requestContext, ...state } = run.snapshot as WorkflowRunState;
  // A sub-agent's run refers to the Memory object of its parent, which Mastra sets again.
  const { mastra__inheritedMemory: _, ...values } = { ...requestContext };
  const json = safeStringify({ ...state, ...(requestContext && { requestContext: values }) });
  const snapshot = JSON.parse(json) as WorkflowRunState;
  const owner = resourceId === undefined ? {} : { resourceId };
  return { workflowName, runId, ...owner, snapshot, createdAt, updatedAt };
}

/** The run of an agent names its thread in the step that waits. */
function ownerOf({ resourceId, snapshot }: Run): Owner {
  const lists = Object.values<Record<string, any> | null>(snapshot.context).map(
    (step) => step?.['suspendPayload']?.__streamState?.messageList ?? step?.['messageListState'],
  );
  const memory: Partial<Owner> = lists.find((list) => list?.memoryInfo)?.memoryInfo ?? {};
  const threadId = memory.threadId ?? snapshot.requestContext?.['MastraMemory']?.thread?.id;
  return { resourceId: resourceId ?? memory.resourceId ?? '', ...(threadId && { threadId }) };
}
