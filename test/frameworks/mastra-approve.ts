/** Another server: approves the one run that waits in the thread of its argument, and prints what the model gets. */
import { FastpacaStore } from '@fastpaca/client/mastra';
import { Dice } from '../support/oracle/index.ts';
import { Provider } from './anthropic.ts';
import { startServer } from './mastra-app.ts';

const provider = new Provider(new Dice(2));
const agent = startServer({
  storage: new FastpacaStore(),
  model: (request) => provider.answer(request, [{ type: 'text', text: 'Done.' }]),
  features: ['refund'],
});
const { runs } = await agent.listSuspendedRuns({ threadId: String(process.argv[2]) });
for (const { runId } of runs) await agent.approveToolCallGenerate({ runId });
console.log(JSON.stringify(provider.requests.map(({ messages }) => messages.at(-1))));
