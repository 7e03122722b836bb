/**
 * A program of the Claude Agent SDK: `node claude-agent-task.ts SDK_FILE TASK`. It prints the result.
 * The SDK comes by its path, because it is installed outside the checkout.
 */
interface Message {
  readonly type: string;
  readonly is_error?: boolean;
  readonly result?: string;
}

interface Sdk {
  query(task: { prompt: string; options: object }): AsyncIterable<Message>;
}

const [file = '', prompt = ''] = process.argv.slice(2);
const sdk: Sdk = await import(file);
const options = {
  systemPrompt: { type: 'preset', preset: 'claude_code' },
  settingSources: ['project'],
  allowedTools: ['Read', 'Agent'],
};
for await (const message of sdk.query({ prompt, options })) {
  if (message.type !== 'result') continue;
  console.log(message.result);
  if (message.is_error) process.exitCode = 1;
}
