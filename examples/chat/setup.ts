/** The store's client and the model of the chat. */
import { createClient } from '@fastpaca/client';
import type { LanguageModel } from 'ai';
import { startStore } from '../store.ts';
import { mockModel } from './mock-model.ts';

export const model: LanguageModel = process.env['MODEL'] ?? mockModel;
/** The page uses these addresses too. */
export const urls = (await startStore()).split(',');
export const client = createClient({ baseUrl: urls });
