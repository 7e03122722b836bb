/** The store's client and the model of the chat. */
import { createOpenAI } from '@ai-sdk/openai';
import { createClient } from '@fastpaca/client';
import type { LanguageModel } from 'ai';
import { startStore } from '../store.ts';
import { mockModel } from './mock-model.ts';

const { MODEL, OPENAI_BASE_URL: baseURL, OPENAI_API_KEY: apiKey = 'none' } = process.env;
export const model: LanguageModel = baseURL
  ? createOpenAI({ baseURL, apiKey }).chat(MODEL ?? 'default')
  : (MODEL ?? mockModel);
/** A small window, so that summaries come soon. */
export const budget = model === mockModel ? 400 : 2000;
/** The page uses these addresses too. */
export const urls = (await startStore()).split(',');
export const client = createClient({ baseUrl: urls });
