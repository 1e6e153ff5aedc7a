/** The figures of all operations, and the marks on those that cost too much. */

/** Factor above which a cell is marked. */
const MAX_RATIO = 3;

/** The CPU time of the servers for one operation, in milliseconds. */
export interface Cell {
  readonly operation: string;
  readonly store: string;
  readonly size: "small" | "large";
  readonly interfaceName: string;
  readonly ms: number;
}

/** Returns the cheapest cell that a cell exceeds: of another interface, or of the small bus. */
export function findExceeded(cell: Cell, cells: readonly Cell[]): Cell | undefined {
  const isComparable = ({ operation, store, size, interfaceName }: Cell) =>
    operation === cell.operation && store === cell.store &&
    (size === cell.size || (size === "small" && interfaceName === cell.interfaceName));
  const [best] = cells.filter(isComparable).sort((a, b) => a.ms - b.ms);
  return cell.ms > MAX_RATIO * best.ms ? best : undefined;
}

/** Formats the cells with a line for each operation and interface. A star marks a cell that exceeds another. */
export function formatCells(cells: readonly Cell[]): string {
  const formatLine = (name: string, texts: readonly string[]) =>
    name.padEnd(48) + texts.map((text) => text.padStart(18)).join("");
  const lines = Map.groupBy(cells, ({ operation, interfaceName }) => `${operation}, ${interfaceName}`);
  const formatCell = (cell: Cell) => `${cell.ms.toFixed(2)} ${findExceeded(cell, cells) ? "*" : " "}`;
  return [
    formatLine("ms of CPU", [...new Set(cells.map(({ store, size }) => `${store}, ${size}`))]),
    ...lines.entries().map(([name, line]) => formatLine(name, line.map(formatCell))),
  ].join("\n");
}
