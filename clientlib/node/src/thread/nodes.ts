// Chooses the node to connect to next, among the given URLs and those that a cluster has advertised.

import { parseAddress, parseNodes } from "./address.js";
import type { Ending } from "./connection.js";

export interface Attempt {
  url: string;
  /** It follows a redirect that the client could do without. No failure of it is final, because another broker may be there. */
  trial?: boolean;
  /** It asks a follower to relay the connection instead of redirecting it. */
  relayed?: boolean;
}

export class Nodes {
  /** The rounds through all nodes since the last session. */
  rounds = 0;
  #advertised: string[] = [];
  #leader = "";
  /** The store that advertised URLs must lead to, or 0. */
  #store = 0n;
  #round: Attempt[];
  #mustFollow = false;
  readonly #tried = new Set<string>();

  constructor(private readonly given: string[]) {
    this.#round = given.map((url) => ({ url }));
  }

  /** True if the cluster names none of the given URLs. They may be a load balancer, and the cluster's own of no use from here. */
  get #indirect(): boolean {
    return this.#advertised.length > 0 && !this.given.some((url) => this.#advertised.includes(url));
  }

  next(): Attempt {
    if (this.isRoundOver) this.startRound("", true);
    const attempt = this.#round.shift()!;
    this.#tried.add(attempt.url);
    return attempt;
  }

  /** Makes it the next attempt again. */
  putBack(attempt: Attempt): void {
    this.#round = [attempt, ...this.#round.filter(({ url }) => url !== attempt.url)];
  }

  get isRoundOver(): boolean {
    return this.#round.length === 0;
  }

  get isSingle(): boolean {
    return new Set([...this.given, ...this.#advertised]).size === 1;
  }

  isBehindBalancer(url: string): boolean {
    return this.#indirect && !this.given.includes(url);
  }

  /** Starts another round, with `lost` as its last node. Returns the milliseconds to wait first, if the last attempt has failed. */
  startRound(lost: string, anyOpen: boolean): number {
    const rank = (url: string): number => (url === this.#leader ? 0 : url === lost ? 2 : 1);
    const urls = [...new Set([...this.given, ...this.#advertised])].sort((a, b) => rank(a) - rank(b));
    const fallback = this.rounds > 0 ? this.#advertised.filter((_, at, all) => at === this.rounds % all.length) : [];
    this.#round = (this.#indirect && !this.#mustFollow ? [...this.given, ...fallback] : urls).map((url) => ({ url }));
    this.#tried.clear();

    // Silent nodes may cost further seconds of the broker's claim_wait.
    return Math.random() * Math.min(50 * 2 ** this.rounds++, this.#advertised.length > 0 || anyOpen ? 1000 : 5000);
  }

  /** Returns false if an advertised URL has led to another store. */
  welcomed({ url }: Attempt, store: bigint, nodes: string): boolean {
    if (!this.given.includes(url) && this.#store !== 0n && store !== this.#store) return false;
    this.#store = store;
    this.#round = [];
    this.#advertised = parseNodes(nodes, parseAddress(url));
    this.#leader = "";
    this.rounds = 0;
    return true;
  }

  membersChanged({ url }: Attempt, nodes: string): void {
    this.#advertised = parseNodes(nodes, parseAddress(url));
  }

  /** Follows a redirect, or the GOODBYE of a leader that hands over. Returns true if the redirect has chosen the next attempt. */
  ended({ url, trial, relayed }: Attempt, { nodes, store }: Ending, welcomed: boolean): boolean {
    if (!nodes || (trial && !welcomed)) return false;
    this.#advertised = parseNodes(nodes, parseAddress(url));
    const leader = (this.#leader = this.#advertised[0] ?? "");
    this.#mustFollow = !welcomed && !store;
    if (welcomed) return false;
    if (store && this.given.includes(url)) this.#store = store;
    if (this.#round[0]?.relayed) return false; // it is following the redirect of another attempt

    if (store && !relayed && leader !== url) {
      this.#round.unshift(...(leader && !this.#indirect ? [{ url: leader, trial: true }] : []), { url, relayed: true });
      return true;
    }
    if (!leader || this.#tried.has(leader)) return false;

    this.#round = [{ url: leader }, ...this.#round.filter((attempt) => attempt.url !== leader)];
    return true;
  }
}
