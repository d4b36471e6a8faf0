// The worker. It gets the bank as an argument, so that a test can pass its own.
import { type Client, PermanentError, type Worker } from "hillock";
import { charge } from "./tasks.js";

/** Returns a receipt, or undefined if the card is declined. The bank charges each reference only once. */
export type Bank = (payment: { reference: string; cents: number; orderedAt: Date }, signal: AbortSignal) => Promise<string | undefined>;

export function servePayments(client: Client, bank: Bank): Promise<Worker> {
  return client.work(charge, async (payment, { signal }) => {
    const receipt = await bank(payment, signal); // if this throws, the task is retried
    if (!receipt) throw new PermanentError("the card was declined");
    return { receipt };
  }, { concurrency: 8 });
}
