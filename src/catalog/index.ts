/** Questions about many contexts: listings, changes, tenants and the bill, with the indexes that serve them. */
export { GroupRead, type GroupRouter, readGroups, readHostedGroups } from './all-groups.ts';
export { type Account, countUncovered, emptyAccount } from './bill/accounts.ts';
export { Bill, renderSum } from './bill/bill.ts';
export { DailySpend } from './bill/daily-spend.ts';
export { type Bookmark, type Followed, FROM_NOW, type Place } from './changes/feed-cursor.ts';
export { Changes, type ChangesPage, type ChangesQuery, renderChange } from './changes/changes.ts';
export { RecentChanges } from './changes/recent.ts';
export type { Change, LiveChange, LiveGroup } from './changes/replica-changes.ts';
export { eraseFamily } from './erase-family.ts';
export { Indexes } from './indexes/indexes.ts';
export { cursorAfter, Listing } from './listing.ts';
export { Tenants } from './tenants.ts';
