// Stands in for the WebSocket of /v1/live where a proxy passes none on: it takes the same messages, and repeats plain GET requests.

// The `search` of a live document, from the response to a plain request.
export function tallyOf({ headers }) {
  const pairs = headers.get('X-Payload-Search')?.split(', ').map(pair => pair.split('='));
  return pairs && Object.fromEntries(pairs.map(([name, n]) => [name, +n]));
}

export class PollingSocket {
  // get(path) fetches a path below the gateway's root.
  constructor(get) {
    this.readyState = WebSocket.OPEN;
    // By the id of a view, or 'heartbeat'.
    this.jobs = new Map();
    this.get = get;
  }

  send(text) {
    const { heartbeat, id, get, every, stop } = JSON.parse(text);
    if (heartbeat) this.repeat('heartbeat', heartbeat, () => this.heartbeat(heartbeat));
    else if (stop) this.jobs.delete(id);
    else this.repeat(id, every, () => this.view(id, get));
  }

  close() {
    this.readyState = WebSocket.CLOSED;
    this.jobs.clear();
  }

  async heartbeat(heartbeat) {
    const answer = await this.get('readyz');
    await answer.text();
    if (!answer.ok && !answer.headers.has('X-Broker')) throw new Error('A proxy has answered.');
    return { heartbeat, broker: answer.ok };
  }

  // An error page of a proxy is not JSON, and so ends the connection.
  async view(id, get) {
    const answer = await this.get(`v1/${get}`), body = await answer.json();
    if (!answer.ok && !(body.error && body.error.text)) throw new Error('A proxy has answered.');
    const header = name => Number(answer.headers.get(name)) || undefined;
    return { id, status: answer.status, body, next: header('X-Next-Cursor'), history_from_ms: header('X-History-From'),
      history_omits: answer.headers.get('X-History-Omits') ?? undefined,
      incomplete: answer.headers.has('X-Unreached-Namespaces'), search: tallyOf(answer) };
  }

  // A job has at most one request under way, and a slow one rests as long as it took.
  async repeat(key, every, job) {
    this.jobs.set(key, job);
    while (this.jobs.get(key) === job) {
      const begun = performance.now(), message = await job().catch(() => null);
      if (this.jobs.get(key) !== job) return;
      if (!message) {
        this.close();
        return this.onclose();
      }
      this.onmessage({ data: JSON.stringify(message) });
      await new Promise(resolve => setTimeout(resolve, Math.max(every, performance.now() - begun)));
    }
  }
}
