/**
 * Every place where the providers' packages take a credential, and a program that fills them all.
 * The types of `openai` and `@anthropic-ai/sdk` check the places of their APIs.
 */
import assert from 'node:assert/strict';
import type Anthropic from '@anthropic-ai/sdk';
import type { Tool as GeminiTool } from '@google/genai';
import type OpenAI from 'openai';
import { apiOf, encodeResponse, outputItem, say, send } from '../support/model/index.ts';
import type { Seen, startModel } from '../support/model/index.ts';
import { call } from '../support/processes.ts';

type Item = OpenAI.Responses.ResponseInputItem;
/** Returns a new secret. */
type Secret = () => string;

export const SECRETS = /s3cr3t\d+x/g;
const QUESTION = { role: 'user', content: 'Where is my order?' } as const;

const secretUrl = (s: Secret) => `https://ada:${s()}@mcp.example/s/${s()}/mcp?s=${s()}#${s()}`;

function openaiTools(s: Secret) {
  const network_policy = {
    type: 'allowlist' as const,
    allowed_domains: ['crm.example'],
    domain_secrets: [{ domain: 'crm.example', name: 'KEY', value: s() }],
  };
  const headers = { Authorization: `Bearer ${s()}`, 'X-Shop': s(), name: s() };
  return [
    { type: 'mcp', server_label: 'orders', server_url: secretUrl(s), authorization: s(), headers },
    { type: 'mcp', server_label: 'mail', connector_id: 'connector_gmail', authorization: s() },
    { type: 'shell', environment: { type: 'container_auto', network_policy } },
    { type: 'code_interpreter', container: { type: 'auto', network_policy } },
  ] satisfies OpenAI.Responses.Tool[];
}

function geminiTools(s: Secret): GeminiTool[] {
  const authConfig = {
    apiKey: s(),
    apiKeyConfig: { apiKeyString: s() },
    oauthConfig: { accessToken: s() },
    oidcConfig: { idToken: s() },
    httpBasicAuthConfig: { credentialSecret: s() },
  };
  return [
    { mcpServers: [{ streamableHttpTransport: { url: secretUrl(s), headers: { a: s() } } }] },
    { retrieval: { externalApi: { endpoint: secretUrl(s), authConfig } } },
    { parallelAiSearch: { apiKey: s() } },
  ];
}

function anthropicServers(s: Secret): Anthropic.Beta.BetaRequestMCPServerURLDefinition[] {
  return [{ type: 'url', name: 'orders', url: secretUrl(s), authorization_token: s() }];
}

const SEARCH = {
  type: 'tool_search_call',
  call_id: 'c1',
  execution: 'client',
  arguments: {},
} as const;

/** Items of the Responses API that define tools. */
export const TOOL_ITEMS: Record<string, (s: Secret) => Item[]> = {
  additional_tools: (s) => [{ type: 'additional_tools', role: 'developer', tools: openaiTools(s) }],
  tool_search_output: (s) => [
    SEARCH,
    { type: 'tool_search_output', call_id: 'c1', execution: 'client', tools: openaiTools(s) },
  ],
  configuration_update: (s) => {
    const entries = () => openaiTools(s).map((definition) => ({ definition }));
    return [
      { type: 'configuration_update', tools: { replace: entries() } },
      { type: 'configuration_update', tools: { add: entries() } },
    ];
  },
};

/** The requests, by their paths. */
function requestsOf(s: Secret): [string, object][] {
  const messages = [QUESTION];
  const metadata = () => ({ api_key: s() });
  const addition = { type: 'tool_addition', tool: { definition: openaiTools(s)[0] } };
  const chat = (more: object): [string, object] => ['chat/completions', { messages, ...more }];
  const claude = (more: object): [string, object] => ['v1/messages', { messages, ...more }];
  const responses = (more: object): [string, object] => ['responses', { input: messages, ...more }];
  return [
    responses({ tools: openaiTools(s), metadata: metadata() }),
    responses({ tool_choice: { type: 'allowed_tools', mode: 'auto', tools: openaiTools(s) } }),
    ...Object.values(TOOL_ITEMS).map((items) => responses({ input: [QUESTION, ...items(s)] })),
    claude({ mcp_servers: anthropicServers(s), fallback_credit_token: s() }),
    claude({ messages: [QUESTION, { role: 'system', content: [addition] }] }),
    chat({ tools: [...openaiTools(s), ...geminiTools(s)], metadata: metadata() }),
    chat({ messages: [{ role: 'system', content: 'Tools', tools: openaiTools(s) }, QUESTION] }),
    // LiteLLM and Azure.
    chat({ mcp_servers: anthropicServers(s), api_key: s(), extra_headers: { a: s() } }),
    chat({ data_sources: [{ parameters: { authentication: { type: 'api_key', key: s() } } }] }),
  ];
}

/** Answers as OpenAI does, with the request's settings and with the tools that a search found. */
function echo(seen: Seen): void {
  if (apiOf(seen) !== 'responses') return say(seen, 'On its way.');
  const { tools, tool_choice, metadata } = seen.body;
  const found = { type: 'tool_search_output', id: 'tso_1', execution: 'server', tools };
  const output = [...(tools ? [found] : []), outputItem('On its way.', '1')];
  send(seen, encodeResponse(output, { id: '1', fields: { tools, tool_choice, metadata } }));
}

/**
 * Makes each request at both URLs, streamed and not, and checks that the model gets its secrets.
 * `named` is called with each conversation's id before its call. Resolves to the ids of all.
 */
export async function sendAllSecrets(
  { url, model }: { url: string; model: Awaited<ReturnType<typeof startModel>> },
  named: (id: string) => Promise<void> = async () => {},
): Promise<string[]> {
  let count = 0;
  const secret = () => `s3cr3t${++count}x`;
  const ids: string[] = [];
  for (const base of ['contexts', 'apps']) {
    for (const stream of [false, true]) {
      for (const [path, members] of requestsOf(secret)) {
        const name = `chat-${ids.length}`;
        if (base === 'contexts') await named(name);
        const body = { model: 'gpt-4o', stream, ...members };
        model.next.push(echo);
        const answer = await call(`${url}/v1/${base}/${name}/${path}`, 'POST', body);
        assert.equal(answer.status, 200, answer.text);
        const sent = JSON.stringify(body).match(SECRETS);
        assert.deepEqual(model.seen.at(-1)?.text.match(SECRETS)?.toSorted(), sent?.toSorted());
        ids.push(answer.headers.get('fastpaca-context') ?? name);
      }
    }
  }
  const items = Object.values(TOOL_ITEMS).flatMap((itemsOf) => itemsOf(secret));
  const { json } = await call(`${url}/v1/conversations`, 'POST', { items });
  return [...ids, String(json['id'])];
}

/** The text of all reads of a conversation. */
export async function readAll(url: string, id: string): Promise<string> {
  const read = async (path: string, headers = {}) => {
    const answer = await call(`${url}/v1/${path}`, 'GET', undefined, headers);
    assert.equal(answer.status, 200, `${path}: ${answer.text}`);
    return answer;
  };
  const formats = ['openai', 'openai-responses', 'anthropic'];
  const calls = (await read(`contexts/${id}/calls`)).json['calls'] as { id: string }[];
  const paths = [
    '',
    '/messages?include=all',
    '/context',
    '/calls',
    ...formats.map((format) => `/context?for=${format}`),
    ...calls.map((each) => `/calls/${each.id}`),
  ];
  const answers = await Promise.all([
    ...paths.map((path) => read(`contexts/${id}${path}`)),
    read(`contexts/${id}/messages`, { accept: 'application/x-ndjson' }),
    read(`conversations/${id}/items`),
  ]);
  const responseIds = new Set(answers[1]?.text.match(/resp_[\w-]+/g));
  const responses = await Promise.all([...responseIds].map((each) => read(`responses/${each}`)));
  return [...answers, ...responses].map(({ text }) => text).join('\n');
}
