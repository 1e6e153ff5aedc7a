/** Steps into the transactions of all SQLite databases of this process, to watch them or to roll them back. */
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { replaceMethod } from "../../../support/replace.ts";

/** Calls a function before each commit that has changed a row. If that throws, the transaction is rolled back. */
export function beforeEachCommit(inspect: (sql: Sqlite) => void): Disposable {
  const { transaction } = Sqlite.prototype;
  return replaceMethod(Sqlite.prototype, "transaction", function <Result>(this: Sqlite, change: () => Result) {
    return (transaction<Result>).call(this, () => {
      const changes = this.countChanges();
      const result = change();
      if (this.countChanges() > changes) inspect(this);
      return result;
    });
  });
}
