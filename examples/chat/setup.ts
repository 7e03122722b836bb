/** The store's client and the model of the chat. */
import { createClient } from '@fastpaca/client';
import type { LanguageModel } from 'ai';
import { startStore } from '../store.ts';
import { mockModel } from './mock-model.ts';

export const model: LanguageModel = process.env['MODEL'] ?? mockModel;
export const client = createClient({ baseUrl: (await startStore()).split(',') });
