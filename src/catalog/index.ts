/** Questions about many contexts: listings, tenants and the bill, with the indexes that serve them. */
export { type GroupRouter, readGroups, readHostedGroups } from './all-groups.ts';
export { type Account, countUncovered, emptyAccount } from './bill/accounts.ts';
export { Bill, renderSum } from './bill/bill.ts';
export { DailySpend } from './bill/daily-spend.ts';
export { eraseFamily } from './families.ts';
export { Indexes } from './indexes/indexes.ts';
export { cursorAfter, Listing } from './listing.ts';
export { Tenants } from './tenants.ts';
