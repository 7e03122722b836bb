/** Prices of model calls: reads a provider's usage, and turns it into dollars and sums. */
export { sumOfCall, sumOfCalls, type Tokens } from './call-sum.ts';
export { usageOfResponse } from './extras.ts';
export { asUnfinished, isFinal, isUnfinished, UNFINISHED } from './unfinished.ts';
export { readCharge } from './upstream-charge.ts';
export { type Quantity, withQuantity } from './without-tokens.ts';
export { priceTableVersion } from './price-table-version.ts';
export { CAUTIOUS_RATES, type Cost, loadPricePackage, type PricedCall, Prices } from './prices.ts';
export { nameIn, readReport, type ReportReader, reportReader, USAGE_BODY } from './report.ts';
export {
  ALL_TIME,
  isCut,
  lacksModel,
  meets,
  type Pricing,
  readRuns,
  type Run,
  Runs,
} from './runs.ts';
export {
  addTo,
  lacksPrice,
  noCalls,
  restOf,
  UNPRICED_MODELS_MAX,
  type Part,
  type RowCursor,
  type RowsQuery,
  type Sum,
  Sums,
} from './sums.ts';
