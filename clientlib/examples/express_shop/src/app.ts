// The HTTP interface. It answers as soon as the broker has stored the task.
import express, { type Express } from "express";
import { type Client, HillockError } from "hillock";
import { charge, order } from "./tasks.js";

export function createApp(client: Client): Express {
  const app = express().use(express.json());

  app.post("/orders", async (request, response) => {
    const { data, error } = order.safeParse(request.body);
    if (error) return response.status(400).json({ issues: error.issues });
    // A request that is repeated with the same Idempotency-Key gets the first one's task.
    const key = request.get("Idempotency-Key");
    const task = await client.submit(charge, { ...data, orderedAt: new Date() }, { key: key && `${data.customer}:${key}` });
    return response.status(202).json({ id: task.id });
  });

  app.get("/orders/:id", async (request, response) => {
    try {
      return response.json({ state: "done", ...(await client.task(request.params.id, charge).result({ timeout: 1000 })) });
    } catch (error) {
      if (!(error instanceof HillockError)) throw error;
      if (error.state) return response.json({ state: error.state });
      if (error.code === "TIMEOUT") return response.json({ state: "pending" });
      return response.sendStatus(["NOT_FOUND", "INVALID_INPUT"].includes(error.code) ? 404 : 503);
    }
  });

  return app;
}
