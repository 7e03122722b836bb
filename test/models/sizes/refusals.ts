/** The words with which model servers refuse, as their users and their sources report them. */

/** Server, status, body, and what it means: a kind, or a size as `limit/sent`, with `?` for what it does not say. */
type Row = readonly [server: string, status: number, body: unknown, meaning: string];

const error = (message: string, more = {}) => ({ error: { message, ...more } });
const exceeded = { code: 'context_length_exceeded', type: 'invalid_request_error' };

// prettier-ignore
export const TOO_LONG: readonly Row[] = [
  ['OpenAI', 400, error("This model's maximum context length is 8192 tokens. However, your messages resulted in 8545 tokens. Please reduce the length of the messages.", exceeded), '8192/8545'],
  ['OpenAI, with max_tokens', 400, error("This model's maximum context length is 8191 tokens, however you requested 10351 tokens (10346 in your prompt; 5 for the completion).", exceeded), '8191/10346'],
  ['OpenAI, gpt-5', 400, error('Input tokens exceed the configured limit of 272000 tokens. Your messages resulted in 297006 tokens. Please reduce the length of the messages.', exceeded), '272000/297006'],
  ['OpenAI, in a stream', 200, { message: 'Your input exceeds the context window of this model. Please adjust your input and try again.', ...exceeded }, '?/?'],
  ['Anthropic', 400, { type: 'error', ...error('prompt is too long: 213462 tokens > 200000 maximum', { type: 'invalid_request_error' }) }, '200000/213462'],
  ['Anthropic, with max_tokens', 400, error('input length and `max_tokens` exceed context limit: 188240 + 21333 > 200000, decrease input length or `max_tokens` and try again'), '200000/?'],
  ['Bedrock', 400, { message: 'Input is too long for requested model.' }, '?/?'],
  ['Gemini', 400, [error('The input token count (1196265) exceeds the maximum number of tokens allowed (1048575).', { code: 400, status: 'INVALID_ARGUMENT' })], '1048575/1196265'],
  ['xAI', 400, { code: 'invalid-argument', error: "This model's maximum prompt length is 131072 but the request contains 537812 tokens." }, '131072/537812'],
  ['Groq', 400, error('Please reduce the length of the messages or completion.'), '?/?'],
  ['Cerebras', 400, { message: 'Please reduce the length of the messages or completion. Current length is 9000 while limit is 8192', ...exceeded }, '8192/9000'],
  ['OpenRouter', 400, error("This endpoint's maximum context length is 32768 tokens. However, you requested about 41000 tokens (40000 of text input, 1000 in the output).", { code: 400 }), '32768/40000'],
  ['OpenRouter, from its host', 200, { code: 400, message: 'Provider returned error', metadata: { raw: '{"error":{"message":"prompt is too long: 210000 tokens > 200000 maximum"}}' } }, '200000/210000'],
  ['Poolside', 400, error('Input length 140,000 exceeds the maximum allowed input length of 131,072 tokens.'), '131072/140000'],
  ['Together', 400, error("The input (9000 tokens) is longer than the model's context length (8192 tokens)."), '8192/9000'],
  ['TGI', 422, { error: 'Input validation error: `inputs` tokens + `max_new_tokens` must be <= 4096. Given: 4500 `inputs` tokens and 100 `max_new_tokens`', error_type: 'validation' }, '4096/4500'],
  ['Mistral', 400, { object: 'error', message: 'Prompt contains 40000 tokens and 0 draft tokens, too large for model with 32768 maximum context length', type: 'invalid_request_invalid_args' }, '32768/40000'],
  ['GitHub Copilot', 400, error('prompt token count of 70000 exceeds the limit of 64000', { code: 'model_max_prompt_tokens_exceeded' }), '64000/70000'],
  ['MiniMax', 400, error('invalid params, context window exceeds limit (2013)'), '?/?'],
  ['Moonshot', 400, error('Invalid request: Your request exceeded model token limit: 262144 (requested: 291351)'), '262144/291351'],
  ['DashScope', 400, error('<400> InternalError.Algo.InvalidParameter: Range of input length should be [1, 129024]'), '129024/?'],
  ['z.ai', 400, error('Prompt exceeds max length', { code: '1261' }), '?/?'],
  ['z.ai, in Chinese', 400, error('Prompt 超长', { code: '1261' }), '?/?'],
  ['z.ai, older', 400, error('tokens in request more than max tokens allowed'), '?/?'],
  ['a bare token limit', 400, error('Token limit exceeded'), '?/?'],
  ['vLLM', 400, error("This model's maximum context length is 4096 tokens. However, your request has 5012 input tokens. Please reduce the length of the input messages.", { code: 400 }), '4096/5012'],
  ['vLLM, with max_tokens', 400, error("'max_tokens' or 'max_completion_tokens' is too large: 1000. This model's maximum context length is 4096 tokens and your request has 3500 input tokens (1000 > 4096 - 3500)."), '4096/3500'],
  ['vLLM, in its engine', 400, error('The decoder prompt (length 5000) is longer than the maximum model length of 4096.'), '4096/?'],
  ['vLLM, by characters', 400, error("This model's maximum context length is 4096 tokens. However, you requested 4096 output tokens and your prompt contains 669 characters (more than 0 characters, which is the upper bound for 0 input tokens)."), '4096/?'],
  ['vLLM, newer', 400, error("Input length (5000) exceeds model's maximum context length (4096)."), '4096/5000'],
  ['llama.cpp', 400, error('request (2600 tokens) exceeds the available context size (2048 tokens), try increasing it', { code: 400, type: 'exceed_context_size_error', n_prompt_tokens: 2600, n_ctx: 2048 }), '2048/2600'],
  ['LM Studio', 200, { message: 'Trying to keep the first 15857 tokens when context the overflows. However, the model is loaded with context length of only 4096 tokens, which is not enough.' }, '4096/?'],
  ['LM Studio, newer', 400, { error: 'The number of tokens to keep from the initial prompt is greater than the context length (n_keep: 5000 >= n_ctx: 4096).' }, '4096/?'],
  ['Ollama', 400, error('prompt too long; exceeded max context length by 900 tokens'), '?/?'],
  ['a server with a configured size', 400, error('Prompt has 9,000 tokens, but the configured context size is 8,192 tokens'), '8192/9000'],
  ['LiteLLM', 400, error('litellm.ContextWindowExceededError: Context Window exceeded for given call. Model=m, Max Input Tokens=8192, Got=9000', { code: '400' }), '8192/?'],
  ['LiteLLM before llama.cpp', 400, error('litellm.ContextWindowExceededError: OpenAIException - request (5824 tokens) exceeds the available context size (3000 tokens), try increasing it\nmodel=own. context_window_fallbacks=None.', { code: '400', provider_specific_fields: { n_prompt_tokens: 5824, n_ctx: 3000 } }), '3000/5824'],
  ['a proxy that answers 500', 500, error('upstream error', exceeded), '?/?'],
];

/** A shorter request helps, but the model's size is not the cause. */
// prettier-ignore
export const ABOVE_OTHER_BOUNDS: readonly Row[] = [
  ["OpenAI's rate", 429, error('Request too large for gpt-4o in organization org-1 on tokens per min (TPM): Limit 30000, Requested 50000.', { code: 'rate_limit_exceeded' }), '30000/50000'],
  ["Groq's rate", 413, error('Request too large for model `m` in organization `o` service tier `on_demand` on tokens per minute (TPM): Limit 6000, Requested 7000, please reduce your message size and try again.'), '6000/7000'],
  ['nginx', 413, '<html><head><title>413 Request Entity Too Large</title></head></html>', '?/?'],
  ['no body', 413, '', '?/?'],
  ["OpenAI's count of items", 400, error("Invalid 'input': array too long. Expected an array with maximum length 16384, but got an array with length 16400 instead."), '?/?'],
  ["OpenAI's count of messages", 400, error("Invalid 'messages': array too long. Expected an array with maximum length 2048, but got an array with length 2100 instead."), '?/?'],
  ['a failure that speaks of the context', 500, error('failed to allocate a buffer for this context size'), '?/?'],
];

// prettier-ignore
export const OTHERS: readonly Row[] = [
  ['llama.cpp with shared slots', 500, error('Context size has been exceeded.', { code: 500, type: 'server_error' }), 'crowded'],
  ['the same in a stream', 200, { code: 500, message: 'Context size has been exceeded.', type: 'server_error' }, 'crowded'],
  ['Mistral and stream_options', 422, { message: { detail: [{ type: 'extra_forbidden', loc: ['body', 'stream_options'], input: {} }] } }, 'unknownField stream_options'],
  ['OpenAI and max_tokens', 400, error("Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead."), 'unknownField max_tokens'],
  ['too many tokens for the answer', 400, error('max_tokens is too large: 20000. This model supports at most 16384 completion tokens, whereas you provided 20000.'), 'refused'],
  ["Groq's bound of the answer", 400, error('`max_tokens` must be less than or equal to `8192`, the maximum value for `max_tokens` is less than the `context_window` for this model'), 'refused'],
  ['a long id', 400, error("Invalid 'messages[1].tool_calls[0].id': string too long. Expected a string with maximum length 40, but got a string with length 46 instead."), 'refused'],
  ['too many tools', 400, error("Invalid 'tools': array too long. Expected an array with maximum length 128."), 'refused'],
  ['a large image', 400, error('messages.0.content.1.image.source.base64: image exceeds 5 MB maximum: 6000000 bytes > 5242880 bytes'), 'content'],
  ['Pydantic, which quotes the user', 422, { detail: [{ msg: 'This field is not allowed.', input: { content: 'Is your context window > 8 thousand tokens?' } }] }, 'refused'],
  ['the same as a text', 400, error("[{'type': 'extra_forbidden', 'input': {'content': 'My maximum context length is 2000 tokens'}}]"), 'refused'],
  ['an unknown model', 404, error('The model `m` does not exist.', { code: 'model_not_found' }), 'refused'],
  ['a filter in a stream', 200, { code: 'invalid_prompt', message: 'Your prompt was flagged.' }, 'refused'],
  ['llama.cpp and an image', 500, error('image input is not supported', { code: 500 }), 'content'],
  ["Bedrock's throttle", 429, { message: 'Too many tokens, please wait before trying again.' }, 'outage'],
  ["OpenAI's rate", 429, error('Rate limit reached for gpt-4o on tokens per min (TPM): Limit 30000, Used 29000, Requested 2000.'), 'outage'],
  ['a rate in a stream', 200, { code: 'rate_limit_exceeded', message: 'Too many tokens in this minute.' }, 'outage'],
  ["OpenRouter's credit", 402, error('Prompt tokens limit exceeded: 5000 > 3000. Add credits.'), 'outage'],
  ["Go's timeout", 504, error('context deadline exceeded'), 'outage'],
  ['a slow model', 504, error('The prompt was too long in the queue.'), 'outage'],
  ['Anthropic, overloaded', 200, { type: 'overloaded_error', message: 'Overloaded' }, 'outage'],
  ['Anthropic, failed', 200, { type: 'api_error', message: 'Internal server error' }, 'outage'],
  ['Anthropic, after a cut', 400, error('messages.1.content.0: Invalid `signature` in `thinking` block. The block is bound to a different conversation. Remove the block, or set `thinking.block_binding.prefix_mismatch_behavior` to "drop_block".'), 'staleThinking'],
  ["Anthropic and another server's thinking", 400, error('messages.2.content.1.thinking.signature: Field required'), 'staleThinking'],
  ['Anthropic and changed thinking', 400, error('messages.3.content.1: `thinking` or `redacted_thinking` blocks in the latest assistant message cannot be modified.'), 'staleThinking'],
  ['a wrong key', 401, error('Incorrect API key provided.'), 'outage'],
];
