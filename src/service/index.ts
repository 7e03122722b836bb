/** Operations of the API: contexts, their messages, windows and drafts, forks, listing, search and export. Knows neither HTTP nor streams. */
import type { Attachments } from './attachments.ts';
import type { ContextService } from './contexts.ts';
import type { DraftService } from './drafts.ts';
import type { MessageExporter } from './export.ts';
import type { Listing } from './listing.ts';
import type { Search } from './search.ts';

export type DraftApi = Pick<DraftService, 'open' | 'add' | 'finish' | 'stop' | 'remove' | 'list'>;
export type AttachmentApi = Pick<Attachments, 'piece' | 'content' | 'render'>;
export type StoreApi = Omit<ContextService, 'reads' | 'slice' | 'drafts' | 'attachments'> & { readonly drafts: DraftApi; readonly attachments: AttachmentApi };
export type ListingApi = Pick<Listing, 'page'>;
export type SearchApi = Pick<Search, 'page'>;
export type ExportApi = Pick<MessageExporter, 'open'>;
export { withLinks } from './attachments.ts';
export type { AttachmentForm } from './attachments.ts';
export { ContextService } from './contexts.ts';
export { MessageExporter } from './export.ts';
export type { ExportQuery } from './export.ts';
export { Listing } from './listing.ts';
export { LongReads } from './long-reads.ts';
export { LIST_ORDERS } from './queries.ts';
export { RecentContexts } from './recent-contexts.ts';
export { Search } from './search.ts';
export type { Consistency, ExplainQuery, Freshness, MessageExport, MessagesQuery, ReadAnswer, WindowQuery } from './queries.ts';
export { policyText, renderMessage } from './render.ts';
export { contextNotFound, draftNotFound } from './reply-errors.ts';
export { cacheTtlOf, WINDOW_OPTIONS, WINDOW_REQUEST } from './write-window.ts';
export type { Written } from './write-window.ts';
