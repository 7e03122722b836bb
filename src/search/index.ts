/** Search and recall over the messages of one context or of many. */
export { Recall, type AskedScope, type Scope } from './recall/recall.ts';
export { RecentSearch } from './recent-search.ts';
export { Scanner } from './scan.ts';
export { Search } from './search.ts';
