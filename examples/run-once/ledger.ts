/**
 * A payment ledger in SQLite with fencing: for each job it stores the highest token seen, and rejects lower ones. The
 * same statements work in other databases.
 */
import { DatabaseSync } from "node:sqlite";

export interface Payment {
  readonly payee: string;
  readonly amount: number;
}

const TABLES = `
  CREATE TABLE IF NOT EXISTS fences (job TEXT PRIMARY KEY, token INTEGER NOT NULL) STRICT;
  CREATE TABLE IF NOT EXISTS payments (job TEXT NOT NULL, payee TEXT NOT NULL, amount INTEGER NOT NULL) STRICT;
`;
/** Raises the job's fence, and changes no row if the token is too low. An equal token is the same leader's. */
const PASS = `
  INSERT INTO fences (job, token) VALUES (?, ?)
  ON CONFLICT (job) DO UPDATE SET token = excluded.token WHERE excluded.token >= fences.token
`;
const PAY = "INSERT INTO payments (job, payee, amount) VALUES (?, ?, ?)";
const PAYMENTS = "SELECT payee, amount FROM payments WHERE job = ? ORDER BY rowid";

export class Ledger {
  readonly #database: DatabaseSync;

  constructor(file: string) {
    this.#database = new DatabaseSync(file, { timeout: 5_000 });
    this.#database.exec(TABLES);
  }

  /** Fences off all earlier leaders, so that their list of `payments` is final. */
  lead(job: string, token: number): void {
    this.#asLeader(job, token, () => {});
  }

  /** Records a payment. Throws TokenTooOldError instead if a higher token has been seen. */
  pay(job: string, token: number, { payee, amount }: Payment): void {
    this.#asLeader(job, token, () => this.#database.prepare(PAY).run(job, payee, amount));
  }

  payments(job: string): Payment[] {
    return this.#database.prepare(PAYMENTS).all(job) as unknown as Payment[];
  }

  /** Checks the token and writes in one transaction, so that no other leader can intervene. */
  #asLeader(job: string, token: number, write: () => void): void {
    this.#database.exec("BEGIN IMMEDIATE");
    try {
      if (this.#database.prepare(PASS).run(job, token).changes === 0) throw new TokenTooOldError(token);
      write();
      this.#database.exec("COMMIT");
    } catch (error) {
      if (this.#database.isTransaction) this.#database.exec("ROLLBACK");
      throw error;
    }
  }
}

export class TokenTooOldError extends Error {
  constructor(token: number) {
    super(`token ${token} is too old`);
  }
}
