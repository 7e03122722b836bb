/**
 * The scripted model: Chat Completions, the Responses API and the Messages API, streamed or not.
 * It imports nothing of the product, whose encoders it checks. It imports no package, as
 * test/frameworks runs outside the checkout.
 */
export * from './answer.ts';
export * from './chat.ts';
export * from './messages.ts';
export * from './replies.ts';
export * from './responses.ts';
export * from './server.ts';
