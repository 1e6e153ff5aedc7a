/** The events of the shop, for the compiler: `[id, value]`, `[value]` without an id, or `[]` without either. */
export type Events = {
  "order.placed": [customer: string, order: { id: number; cents: number }];
  "order.overdue": [order: number, cents: number];
  stock: [item: string, count: number];
  quote: [items: string[]];
  report: [];
};
