/** Runs a program against the scripted model: directly, and at the URL of an application. */
import { createClient, type Client } from '../../sdk/src/index.ts';
import { startCluster } from '../support/processes.ts';
import type { Ended } from '../support/programs.ts';
import { startModel, type Recording, type Script } from './model.ts';
import { createWorkspace, type Launch } from './workspace.ts';

export interface Program {
  /** The name of its application in the store. */
  readonly app: string;
  launch(baseUrl: string): Launch;
  /** Each run gets a new script, because a script counts its steps. */
  script(): Script;
}

export interface Run extends Recording, Ended {}

export interface Runs {
  readonly app: string;
  readonly store: Client;
  readonly direct: Run;
  readonly through: Run;
}

/** Starts a model and a node for the tests of a file. Call it at the top level. */
export async function startBothWays(): Promise<(program: Program) => Promise<Runs>> {
  const model = await startModel();
  const workspace = await createWorkspace();
  const cluster = await startCluster(1, { FASTPACA_UPSTREAM_URL: model.url });
  const { url } = cluster.node(0);
  const store = createClient({ baseUrl: url });

  async function run(program: Program, baseUrl: string): Promise<Run> {
    const recording = model.play(program.script());
    const ended = await workspace.run(program.launch(baseUrl));
    return { ...recording, ...ended };
  }

  return async (program) => {
    const direct = await run(program, model.url);
    const through = await run(program, `${url}/v1/apps/${program.app}`);
    return { app: program.app, store, direct, through };
  };
}
