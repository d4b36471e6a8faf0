// The task that the web server submits and the worker runs.
import { randomUUID } from "node:crypto";
import { defineTask } from "hillock";
import { z } from "zod";

export const order = z.object({ customer: z.string().min(1).max(64), cents: z.number().int().positive() });

export const charge = defineTask("shop.charge", {
  input: order.extend({
    orderedAt: z.date(),
    // The default is stored with the task, so the bank sees the same reference at each attempt.
    reference: z.string().default(() => randomUUID()),
  }),
  output: z.object({ receipt: z.string() }),
  flowKey: ({ customer }) => customer,
  maxAttempts: 3,
});
